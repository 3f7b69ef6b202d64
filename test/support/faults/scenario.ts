import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { LockEvent } from '../../../lib/core/holding/events';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import { makeBackend } from '../processes/backend-choice';
import { Worker } from '../processes/worker';
import type { Observation } from '../processes/worker.fixture';
import { startProxy, type Target, TcpProxy } from '../servers/proxy';
import { Server } from '../servers/server';
import { until } from '../servers/until';
import type { Place, Store } from './stores';

/** The ttl of locks that must expire during a test, in ms. */
export const SHORT = 6_000;
/** The ttl of locks that must not expire, however busy the machine is, in ms. */
export const LONG = 60_000;
/** The `waitTimeout`, in ms. It is less than `LONG`, so a case fails if a lock is only released by expiry. */
const WAIT = 40_000;

interface CallerOptions {
  /** The ttl of the caller's locks, in ms. Default: `LONG`. */
  readonly ttl?: number;
  readonly commandTimeout?: number;
  readonly maxLocalHandoffs?: number;
  /** The address to connect to, such as a proxy. Default: the server itself, or the SQLite file. */
  readonly at?: Partial<Target>;
}

type ServiceOptions = CallerOptions & Pick<LockServiceInit, 'warn' | 'shutdownTimeout'>;

/** The context of one test case: its own lock key, and the callers that compete for that key. Cases share the server or file. */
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

  /** Runs a case, then closes everything that the case opened. */
  static async play(store: Store, place: Place, { name, play }: Case): Promise<void> {
    const scenario = new Scenario(store, place, name);
    subscribe('nestlock:contended', scenario.onContended);
    try {
      await play(scenario);
    } finally {
      unsubscribe('nestlock:contended', scenario.onContended);
      for (const close of scenario.closers.reverse()) await close();
    }
  }

  /** The store's server. Only available in cases with `needsServer`. */
  get server(): Server {
    if (this.place instanceof Server) return this.place;
    throw new Error(`Mark the case ${this.key} with "needsServer"`);
  }

  /** Opens a `LockService` in this process. */
  async service({ warn, shutdownTimeout, ...terms }: ServiceOptions = {}): Promise<LockService> {
    const { choice, options } = this.optionsFor(terms);
    const service = new LockService({
      backend: makeBackend(choice),
      ...options,
      shutdownTimeout,
      ...(warn && { warn }),
    });
    this.closers.push(() => service.close());
    // Close a proxy first: the ZooKeeper client blocks this process, and thus the proxy, while it waits for the reply to its close request.
    const { at } = terms;
    if (at instanceof TcpProxy) this.closers.push(() => at.close());
    await service.open();
    return service;
  }

  /** Starts a `LockService` in a child process. */
  async worker(terms: CallerOptions = {}, env: NodeJS.ProcessEnv = {}): Promise<Worker> {
    const { choice, options } = this.optionsFor(terms);
    const worker = await Worker.start(choice, options, env);
    this.closers.push(async () => {
      await worker.close();
      // Ignore purge warnings: the backend purges old records after its first lock, and an injected fault may interrupt that purge.
      expect(worker.uncaught.filter((text) => !text.includes('[NESTLOCK_PURGE]'))).toEqual([]);
    });
    return worker;
  }

  /** Starts a fault-injecting proxy in front of the server. */
  async proxy(): Promise<TcpProxy> {
    const proxy = await startProxy(this.server);
    this.closers.push(() => proxy.close());
    return proxy;
  }

  /** Returns an address of the store that can be made unavailable without affecting other cases: a proxy, or a file of its own. */
  async switchableAddress(): Promise<{
    readonly at: Partial<Target>;
    stop(this: void): void;
    start(this: void): unknown;
  }> {
    if (this.store.isFile) {
      const file = await this.store.start();
      this.closers.push(() => file.stop());
      return { at: file, stop: () => file.pause(), start: () => file.resume() };
    }
    const proxy = await this.proxy();
    return { at: proxy, stop: () => proxy.cut(), start: () => proxy.restore() };
  }

  /** Waits until `count` callers in this process have had to wait for the key. */
  async waiting(count = 1): Promise<void> {
    await until(`${count} waiters`, () => this.contentions >= count);
  }

  private readonly onContended = (event: unknown): void => {
    if ((event as LockEvent).key === `nestlock:${this.key}`) this.contentions++;
  };

  private optionsFor({ ttl = LONG, at = this.place, maxLocalHandoffs = 0, ...terms }: CallerOptions) {
    // Default to a shorter `commandTimeout` for connections through a proxy, because the proxy may drop replies.
    const { commandTimeout = at === this.place ? LONG : 15_000 } = terms;
    const choice = this.store.connect(at, { ttl, commandTimeout });
    return { choice, options: { ttl, waitTimeout: WAIT, maxLocalHandoffs } };
  }
}

export interface Case {
  readonly name: string;
  /** Whether the case kills the server or breaks connections, and so does not apply to a file-based store. */
  readonly needsServer?: boolean;
  /** Whether the case expects a lock to survive its connection, and so does not apply to transactions. */
  readonly needsLease?: boolean;
  /** Whether the case shifts the clock of a process, which needs libfaketime. */
  readonly shiftsClock?: boolean;
  play(scenario: Scenario): Promise<void>;
}

/**
 * Asserts that two holders did not overlap. The previous holder must have last seen `held` as true before `since`, the time at which the
 * next holder acquired the lock. Every deadline that its `remainingTime()` implied must also be before `since`.
 */
export function expectNoOverlap(before: Observation, since: string): void {
  const ms = (stamp: string): number => Number(BigInt(stamp) - BigInt(since)) / 1e6;
  expect(ms(before.heldAt!)).toBeLessThan(0);
  expect(ms(before.promised)).toBeLessThan(0);
}
