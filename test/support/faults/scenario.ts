import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { LockEvent } from '../../../lib/core/holding/events';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import { makeBackend } from '../processes/backend-choice';
import { Worker } from '../processes/worker';
import type { Observation } from '../processes/worker.fixture';
import { startProxy, type Target, type TcpProxy } from '../servers/proxy';
import { Server } from '../servers/server';
import { until } from '../servers/until';
import type { Place, Store } from './stores';

/** The ttl of locks that must end within a test, in ms. */
export const SHORT = 6_000;
/** The ttl of locks that must not end by themselves, however busy the machine is, in ms. */
export const LONG = 60_000;
/** How long callers wait: less than `LONG`, so that a lock which only its ttl frees is a failure. */
const WAIT = 40_000;

interface Terms {
  /** Default: `LONG`. */
  readonly ttl?: number;
  readonly commandTimeout?: number;
  readonly maxLocalHandoffs?: number;
  /** Default: the server itself, or the file. */
  readonly at?: Partial<Target>;
}

/** One case: a key of its own, and the callers that want it. The place of the locks is shared with other cases. */
export class Scenario {
  readonly key: string;
  private readonly closers: (() => Promise<unknown>)[] = [];
  private contentions = 0;

  constructor(
    readonly store: Store,
    readonly place: Place,
    name: string,
  ) {
    this.key = name.replaceAll(' ', '-');
  }

  /** Plays a case, and closes whatever it has opened. */
  static async play(store: Store, place: Place, { name, play }: Case): Promise<void> {
    const scene = new Scenario(store, place, name);
    subscribe('nestlock:contended', scene.onContended);
    try {
      await play(scene);
    } finally {
      unsubscribe('nestlock:contended', scene.onContended);
      for (const close of scene.closers.reverse()) await close();
    }
  }

  /** Only for cases with `needsServer`. */
  get server(): Server {
    if (this.place instanceof Server) return this.place;
    throw new Error(`Mark the case ${this.key} with "needsServer"`);
  }

  /** A caller in this process. */
  async service({ warn, ...terms }: Terms & Pick<LockServiceInit, 'warn'> = {}): Promise<LockService> {
    const { choice, options } = this.optionsFor(terms);
    const service = new LockService({ backend: makeBackend(choice), ...options, ...(warn && { warn }) });
    this.closers.push(() => service.close());
    await service.open();
    return service;
  }

  /** A caller in a process of its own. */
  async worker(terms: Terms = {}, env: NodeJS.ProcessEnv = {}): Promise<Worker> {
    const { choice, options } = this.optionsFor(terms);
    const worker = await Worker.start(choice, options, env);
    this.closers.push(async () => {
      await worker.close();
      // A fault may interrupt the purge that follows the first lock, which then emits a warning.
      expect(worker.uncaught.filter((text) => !text.includes('[NESTLOCK_PURGE]'))).toEqual([]);
    });
    return worker;
  }

  /** A connection to the server that can be broken. Only for workers: a client for ZooKeeper blocks its process. */
  async proxy(): Promise<TcpProxy> {
    const proxy = await startProxy(this.server);
    this.closers.push(() => proxy.close());
    return proxy;
  }

  /** Resolves when so many callers in this process have had to wait for the key. */
  async waiting(count = 1): Promise<void> {
    await until(`${count} waiters`, () => this.contentions >= count);
  }

  private readonly onContended = (event: unknown): void => {
    if ((event as LockEvent).key === `nestlock:${this.key}`) this.contentions++;
  };

  private optionsFor({ ttl = LONG, at = this.place, maxLocalHandoffs = 0, ...terms }: Terms) {
    // Through a proxy, an answer may never come.
    const { commandTimeout = at === this.place ? LONG : 15_000 } = terms;
    const choice = this.store.connect(at, { ttl, commandTimeout });
    return { choice, options: { ttl, waitTimeout: WAIT, maxLocalHandoffs } };
  }
}

export interface Case {
  readonly name: string;
  /** It ends the server or its connections, so it does not apply to a file. */
  readonly needsServer?: boolean;
  play(scene: Scenario): Promise<void>;
}

/** Fails unless the holder has neither said nor promised that it held the lock when the next one got it. */
export function expectNoOverlap(before: Observation, since: string): void {
  const ms = (stamp: string): number => Number(BigInt(stamp) - BigInt(since)) / 1e6;
  expect(ms(before.heldAt!)).toBeLessThan(0);
  expect(ms(before.promised)).toBeLessThan(0);
}
