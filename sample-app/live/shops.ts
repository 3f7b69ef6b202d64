import { randomUUID } from 'node:crypto';
import { Children } from '../fleet/children';
import { HttpClient } from '../fleet/http-client';
import type { Settings } from '../settings';
import { WAIT_TIMEOUT } from './failures';
import { Fleet } from './fleet';
import { type LockStore, openLockStore, STORE_NAMES } from './lock-store';
import { rush } from './rush';
import { type ShopView, viewOf } from './view';

/** How long the processes may take to end before they are killed, in ms. They have nothing to lose. */
const PATIENCE = 700;

/** How long the lock of a killed instance lasts in stores that cannot tell that its process has ended. */
const TTL = '4s';

/** An instance is killed when so many seats are sold, and the others are not. */
const SEATS_BEFORE_CRASH = 30;

/** The names of instances, and how long nobody could sell a seat, in ms. */
interface Crash {
  readonly killed: string;
  /** Absent while the others wait. */
  readonly next?: { readonly name: string; readonly pause: number };
}

/** What the page shows. */
export interface View {
  readonly phase: 'starting' | 'selling' | 'open';
  /** Why the shops cannot start. */
  readonly problem: string | undefined;
  /** The name of the store that holds the locks, once it is known. */
  readonly store: string | undefined;
  readonly crash: Crash | undefined;
  readonly without: ShopView;
  readonly with: ShopView;
}

/** Two fleets of the same shop, without and with locks, and the same buyers for both. */
export class Shops {
  readonly #end = new AbortController();
  readonly #client = new HttpClient(this.#end.signal);
  readonly #children = new Children({ patience: PATIENCE });
  readonly #without = new Fleet(this.#children, this.#client);
  readonly #with = new Fleet(this.#children, this.#client);
  #store: Promise<LockStore> | undefined;
  #storeName: string | undefined;
  #phase: View['phase'] = 'starting';
  #problem: string | undefined;
  #crash: Crash | undefined;
  /** When all instances ran for the first time, in ms since 1970. */
  #since = Infinity;
  #rushes = 0;

  /** Resolves when all instances run. @throws Error if they cannot share locks here */
  async start(settings: Settings): Promise<void> {
    this.#store = openLockStore(settings);
    const store = await this.#store.catch((error: Error) => {
      this.#problem = error.message;
      throw error;
    });
    if (this.#end.signal.aborted) return;
    this.#storeName = STORE_NAMES[store.backend];
    const locks = {
      LOCK_BACKEND: store.backend,
      LOCK_URL: store.url,
      LOCK_PREFIX: `page-${randomUUID()}:`, // others may use the same store
      LOCK_TTL: TTL,
      LOCK_WAIT_TIMEOUT: `${WAIT_TIMEOUT}ms`,
    };
    await Promise.all([
      this.#without.start({ LOCKING: 'off', LOCK_BACKEND: 'memory' }, this.#end.signal),
      this.#with.start({ LOCKING: 'on', ...locks }, this.#end.signal),
    ]);
    this.#since = Date.now();
    this.#phase = 'open';
  }

  /** Whether a rush can begin. */
  get open(): boolean {
    return this.#phase === 'open';
  }

  /** Sends the buyers to both shops. */
  async rush(): Promise<void> {
    this.#phase = 'selling';
    this.#crash = undefined;
    await rush([this.#without, this.#with], `concert-${++this.#rushes}`);
    this.#phase = 'open';
  }

  /** A rush in which an instance dies while it holds the lock that all others want. */
  async rushWithCrash(): Promise<void> {
    const rush = this.rush();
    await this.#with.ledger.sale(SEATS_BEFORE_CRASH);
    const { running } = this.#with;
    const instance = running[this.#rushes % running.length]!;
    // The instance may finish a slow sale before it is killed.
    this.#with.ledger.measurePauses((buyer) => this.#with.sellerOf(buyer) !== instance);
    await instance.killWithLock();
    this.#crash = { killed: instance.name };
    await this.#with.ledger.sale(1);
    const { time, buyer } = this.#with.ledger.longestPause; // the others may have gone on before its end is known here
    this.#crash = { killed: instance.name, next: { name: this.#with.sellerOf(buyer).name, pause: time } };
    await rush;
  }

  view(): View {
    return {
      phase: this.#phase,
      problem: this.#problem,
      store: this.#storeName,
      crash: this.#crash,
      without: viewOf(this.#without, this.#since),
      with: viewOf(this.#with, this.#since),
    };
  }

  async close(): Promise<void> {
    this.#end.abort();
    await this.#children.stop();
    const store = await this.#store?.catch(() => undefined);
    await Promise.all([this.#without.close(), this.#with.close(), store?.stop()]);
  }
}
