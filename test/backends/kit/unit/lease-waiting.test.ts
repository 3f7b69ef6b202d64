// Tests how `kit/lease` orders waiters that poll one row, in virtual time. `sql/lease-order.test.ts` tests each database's statements.
import { randomInt } from 'node:crypto';
import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import { acquiredBy, firstToken, type LeaseRow, MARK_TTL, micros } from '../../../../lib/backends/kit/lease/row';
import type { LeaseContext, LeaseStatements } from '../../../../lib/backends/kit/lease/statements';
import { noWakeups } from '../../../../lib/backends/kit/lease/wakeups';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import type { Grant } from '../../../../lib/core/backend';
import { OwnClaim } from '../../../../lib/core/claim';
import { resolveCall, resolveSettings } from '../../../../lib/core/input/options';
import type { RunOptions } from '../../../../lib/core/options';
import { sleep } from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';
import { afterAmend, afterShare } from '../../../support/lease-model';
import { Random } from '../../../tools/chaos/random';

jest.mock('node:crypto', () => ({ ...jest.requireActual<object>('node:crypto'), randomInt: jest.fn() }));

/** Makes the random delays between polls depend only on the seed. */
function seedDelays(seed: number): void {
  const random = new Random(seed);
  jest
    .mocked<(from: number, to: number) => number>(randomInt)
    .mockImplementation((from, to) => random.between(from, to - 1));
}

beforeEach(() => seedDelays(1));

const EMPTY = {
  name: 'lease:k',
  holder: null,
  label: null,
  fence: 0,
  expiresAt: 0,
  shared: {},
  stamp: '0',
  awaited: true,
};

/** One row, and a log of the requests that reach it. */
class Store {
  readonly clock = new FakeClock();
  readonly log: { readonly kind: keyof LeaseStatements; readonly at: number }[] = [];
  /** The additional time that a kind of request takes to reach the store, in ms. */
  readonly delays: Partial<Record<keyof LeaseStatements, number>> = {};
  onContended = (): void => undefined;
  #row: Omit<LeaseRow, 'now'> = EMPTY;

  get row(): LeaseRow {
    return { ...this.#row, now: micros(1e9 + this.clock.now()) };
  }

  set row(row: LeaseRow) {
    this.#row = { ...row, stamp: String(Number(this.#row.stamp) + 1) };
  }

  /** Returns the `acquire` function of a process whose messages take `latency` ms in each direction. */
  process(latency = 1): (options?: RunOptions, onClaim?: (claim: OwnClaim) => void) => Promise<Grant> {
    const { clock } = this;
    const statement =
      <Args extends unknown[], T>(kind: keyof LeaseStatements, run: (...args: Args) => T) =>
      async (_: unknown, ...args: Args): Promise<T> => {
        await sleep(clock, latency + (this.delays[kind] ?? 0));
        this.log.push({ kind, at: clock.now() });
        const result = run(...args);
        await sleep(clock, latency);
        return result;
      };
    const take = (claim: Parameters<typeof acquiredBy>[0]): bigint | undefined => {
      if (this.row.expiresAt > 0 || Object.keys(this.row.shared).length > 0) return undefined;
      this.row = acquiredBy(claim, this.row, 0)!;
      return firstToken(claim, this.row);
    };
    const statements: Omit<LeaseStatements, 'renew'> = {
      take: statement('take', take),
      share: statement('share', (share) => {
        const after = afterShare(this.row, share);
        return after && BigInt((this.row = after).fence - share.fences + 1);
      }),
      amend: statement('amend', (_, ids, ttl) => {
        const after = afterAmend(this.row, ids, ttl);
        return after !== undefined && Boolean((this.row = after));
      }),
      read: statement('read', () => this.row),
      replace: statement('replace', (before, after) => before.stamp === this.row.stamp && Boolean((this.row = after))),
      release: statement('release', () => Boolean((this.row = { ...this.row, holder: null, expiresAt: 0 }))),
      enqueue: statement('enqueue', ({ id, waited }) => {
        const { shared, now } = this.row;
        this.row = {
          ...this.row,
          shared: { ...shared, [id]: [0, micros(waited) - now, null, now + micros(MARK_TTL)] },
        };
        return undefined;
      }),
    };
    const dialect = { name: 'the store', isRefusal: () => false };
    const context = {
      clock,
      timeouts: new Timeouts(clock),
      commandTimeout: 5_000,
      statements,
      wakeups: noWakeups,
      dialect,
    };
    const strategy = new LeaseStrategy(context as unknown as LeaseContext);
    return async (options = {}, onClaim = () => undefined) => {
      const resolved = resolveCall('acquire', { ttl: '1h', ...options }, resolveSettings({}));
      const claim = new OwnClaim('k', resolved, { onContended: () => this.onContended() });
      onClaim(claim);
      return (await strategy.acquire(claim))!;
    };
  }

  /** Advances the clock until the promise resolves, and returns the elapsed time. Returns `Infinity` after `limit` ms. */
  async timeOf(promise: Promise<unknown>, limit = 20_000): Promise<number> {
    const start = this.clock.now();
    let elapsed = Infinity;
    void promise.then(() => (elapsed = this.clock.now() - start));
    while (elapsed === Infinity && this.clock.now() - start < limit) await this.clock.advance(10);
    return elapsed;
  }

  async hold(options?: RunOptions): Promise<Grant> {
    const acquiring = this.process()(options);
    await this.timeOf(acquiring);
    return acquiring;
  }

  /** Starts a process that acquires the lock again as soon as it has released it. */
  keepBusy(section: number, options?: RunOptions): void {
    const acquire = this.process(0);
    void (async () => {
      for (;;) {
        const grant = await acquire(options);
        await sleep(this.clock, section);
        await grant.release({ ok: true });
      }
    })();
  }
}

describe.each([20, 1_100])('beside a process with a backlog of %d ms critical sections', (section) => {
  test.each<[string, RunOptions, RunOptions]>([
    ['a writer gets its turn', {}, {}],
    ['a reader gets its turn', {}, { mode: 'shared' }],
    ['a waiter for a permit gets its turn', { permits: 1, mode: 'shared' }, { permits: 1, mode: 'shared' }],
  ])('%s, also from 30 ms away', async (_, busy, waiter) => {
    // The bound is not a worst case: of the first 300 seeds, 11 exceed it by up to 29 ms.
    for (let seed = 1; seed <= 20; seed++) {
      seedDelays(seed);
      const store = new Store();
      store.keepBusy(section, busy);
      await store.clock.advance(10);
      expect(await store.timeOf(store.process(30)(waiter))).toBeLessThan(1_000 + section);
    }
  });
});

test('a distant waiter gets a permit of a full semaphore whose row changes in every round trip', async () => {
  for (let seed = 1; seed <= 5; seed++) {
    seedDelays(seed);
    const store = new Store();
    for (const section of [5, 7, 9, 11]) store.keepBusy(section, { permits: 3 });
    await store.clock.advance(10);
    expect(await store.timeOf(store.process(30)({ permits: 3 }))).toBeLessThan(1_200);
  }
});

test('a reader waits for a pending release of its process only if that release blocks it', async () => {
  for (const [options, roundTrips] of [
    [{ mode: 'shared' }, 1],
    [{ permits: 1 }, 3],
  ] as const) {
    const store = new Store();
    const acquire = store.process(20);
    const first = acquire(options);
    await store.timeOf(first);
    store.onContended = jest.fn();
    store.delays.amend = 10; // lets the next request overtake the release
    void (await first).release({ ok: true });
    expect(await store.timeOf(acquire(options))).toBe(roundTrips * 40);
    expect(store.onContended).not.toHaveBeenCalled();
  }
});

test('200 distant readers that wait for a writer get the lock together', async () => {
  const store = new Store();
  const [lock, acquire] = [await store.hold(), store.process(20)];
  const readers = Promise.all(Array.from({ length: 200 }, () => acquire({ mode: 'shared' })));
  await store.clock.advance(1_000);
  void lock.release({ ok: true });
  expect(await store.timeOf(readers)).toBeLessThan(400);
});

test('waiters that have waited long are served in order', async () => {
  const store = new Store();
  const [lock, order] = [await store.hold(), [] as number[]];
  const waiters = [];
  for (let i = 0; i < 5; i++) {
    waiters.push(
      store
        .process()()
        .then((grant) => sleep(store.clock, 400).then(() => (order.push(i), grant.release({ ok: true })))),
    );
    await store.clock.advance(1_000);
  }
  await store.clock.advance(60_000);
  void lock.release({ ok: true });
  await store.timeOf(Promise.all(waiters));
  expect(order).toEqual([0, 1, 2, 3, 4]);
});

test('a waiter gets the lock within a few ms of the end of a short critical section', async () => {
  const store = new Store();
  const lock = await store.hold();
  const waiting = store.process(0)();
  await store.clock.advance(5);
  void lock.release({ ok: true });
  expect(await store.timeOf(waiting)).toBeLessThan(15);
});

test.each<RunOptions>([{}, { mode: 'shared' }])(
  '30 standbys %j poll rarely, and renew only one mark',
  async (options) => {
    const store = new Store();
    await store.hold();
    for (let i = 0; i < 30; i++) {
      void store.process()(options);
      await store.clock.advance(20);
    }
    await store.clock.advance(15_000);
    store.log.length = 0;
    await store.clock.advance(10_000);
    const writes = store.log.filter(({ kind }) => kind !== 'read');
    expect(writes.length).toBeLessThanOrEqual(4);
    expect(store.log.length).toBeLessThan(30 * 45);
    expect(Object.keys(store.row.shared)).toHaveLength(1);
  },
);

test("a writer keeps its mark behind a reader's, which does not block later readers", async () => {
  const store = new Store();
  await store.hold();
  void store.process()({ mode: 'shared' });
  await store.clock.advance(1_000);
  void store.process()();
  await store.clock.advance(10_000);
  expect(Object.keys(store.row.shared)).toHaveLength(2);
});

test('a writer reports that it waits only after its mark is in the row', async () => {
  const store = new Store();
  await store.hold();
  const marks: number[] = [];
  store.onContended = () => void marks.push(Object.keys(store.row.shared).length);
  void store.process(10)();
  await store.clock.advance(200);
  expect(marks).toEqual([1]);
});

test('a dead waiter delays a free lock by one reservation', async () => {
  const store = new Store();
  store.row = { ...store.row, shared: { dead: [0, -1, null, store.row.now + micros(MARK_TTL)] } };
  const elapsed = await store.timeOf(store.process()());
  expect(elapsed).toBeGreaterThanOrEqual(500);
  expect(elapsed).toBeLessThan(700);
});

test.each<RunOptions>([{}, { mode: 'shared' }])(
  'a waiter %j that is cancelled at any moment leaves no mark',
  async (options) => {
    const moments = [...Array(12).keys()].flatMap((i) => [i * 10, 500 + i * 10]);
    for (const moment of moments) {
      const store = new Store();
      await store.hold();
      const withdrawLater = (claim: OwnClaim): void => void store.clock.setTimeout(() => claim.withdraw(), moment);
      store
        .process(10)(options, withdrawLater)
        .catch(() => undefined);
      await store.clock.advance(1_000);
      expect([moment, store.row.shared]).toEqual([moment, {}]);
    }
  },
);
