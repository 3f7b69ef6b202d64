import { randomUUID } from 'node:crypto';
import { ChildProcesses } from '../fleet/child-processes';
import { HttpClient } from '../fleet/http-client';
import type { Settings } from '../shop/settings';
import { WAIT_TIMEOUT } from './buyer-failures';
import { ShopFleet } from './shop-fleet';
import { type LockStore, openLockStore, STORE_NAMES } from './open-lock-store';
import { sendBuyers } from './send-buyers';
import { type ShopView, viewOf } from './shop-view';

/** How long the instances may take to exit before they receive SIGKILL, in ms. The instances have no data to save. */
const KILL_TIMEOUT = 700;

/** How long the lock of a killed instance lasts in stores that cannot detect the exit of a process. */
const TTL = '4s';

/**
 * The ttl with SQLite, which detects the exit of a process and so needs no short ttl. A checkpoint of the file blocks an
 * instance until the disk has been flushed. On a busy disk, that can take longer than `TTL`.
 */
const SQLITE_TTL = '2m';

/** The number of seats that are sold before an instance is killed. */
const SEATS_BEFORE_CRASH = 30;

/** The killed instance, the instance that continued the sale, and the pause between their sales in ms. */
interface Crash {
  readonly killed: string;
  /** The instance that continued the sale, and the pause in ms. Absent while the other instances are still waiting for the lock. */
  readonly next?: { readonly name: string; readonly pause: number };
}

/** The state that the page renders. */
export interface View {
  readonly phase: 'starting' | 'selling' | 'open';
  /** The error message if the shops cannot start. */
  readonly problem: string | undefined;
  /** The name of the store that holds the locks, once it is known. */
  readonly store: string | undefined;
  readonly crash: Crash | undefined;
  readonly without: ShopView;
  readonly with: ShopView;
}

/** Runs two fleets of the same shop, without and with locks, and sends the same buyers to both. */
export class ShopComparison {
  readonly #end = new AbortController();
  readonly #client = new HttpClient(this.#end.signal);
  readonly #children = new ChildProcesses({ killTimeout: KILL_TIMEOUT });
  readonly #without = new ShopFleet(this.#children, this.#client);
  readonly #with = new ShopFleet(this.#children, this.#client);
  #store: Promise<LockStore> | undefined;
  #storeName: string | undefined;
  #phase: View['phase'] = 'starting';
  #problem: string | undefined;
  #crash: Crash | undefined;
  /** The time at which all instances were first running, as a Unix timestamp in ms. */
  #since = Infinity;
  #rushes = 0;

  /**
   * Starts both fleets, and resolves when all instances are running.
   *
   * @throws Error if no shared store is available
   */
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
      LOCK_PREFIX: `page-${randomUUID()}:`, // a unique prefix, because other applications may use the same store
      LOCK_TTL: store.backend === 'sqlite' ? SQLITE_TTL : TTL,
      LOCK_WAIT_TIMEOUT: `${WAIT_TIMEOUT}ms`,
    };
    await Promise.all([
      this.#without.start({ LOCKING: 'off', LOCK_BACKEND: 'memory' }, this.#end.signal),
      this.#with.start({ LOCKING: 'on', ...locks }, this.#end.signal),
    ]);
    this.#since = Date.now();
    this.#phase = 'open';
  }

  /** Whether a sale can begin. */
  get open(): boolean {
    return this.#phase === 'open';
  }

  /** Sends the buyers to both shops. */
  async rush(): Promise<void> {
    this.#phase = 'selling';
    this.#crash = undefined;
    await sendBuyers([this.#without, this.#with], `concert-${++this.#rushes}`);
    this.#phase = 'open';
  }

  /** Runs a sale, and kills an instance while that instance holds the event's lock. */
  async rushWithCrash(): Promise<void> {
    const rush = this.rush();
    await this.#with.activity.sale(SEATS_BEFORE_CRASH);
    const { running } = this.#with;
    const instance = running[this.#rushes % running.length]!;
    // Count only the pauses that end with a sale by another instance. A slow sale that the chosen instance completes before it is
    // killed must not count as the pause after the crash.
    this.#with.activity.measurePauses((buyer) => this.#with.sellerOf(buyer) !== instance);
    await instance.killWithLock();
    this.#crash = { killed: instance.name };
    await this.#with.activity.sale(1);
    // Use the longest pause instead of timing the next sale, because another instance may have resumed selling before this process
    // detected the exit.
    const { time, buyer } = this.#with.activity.longestPause;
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
