// The warning for a lock that has been held for a minute, and keeps a caller out.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { RunOptions, Transactions } from '../../lib/core/options';
import { FakeClock, TestLockBackend } from '../../lib/testing';
import { begin, track, withMemory } from './support';

const LONG_HOLD = expect.stringMatching(
  /^Lock "nestlock:k" has been held for \d+ s by sync, and has kept other callers/,
);
const label = 'sync';

test.each<[RunOptions, number]>([
  [{}, 1],
  [{ permits: 1 }, 1],
  [{ minHold: '10m' }, 0],
  [{ maxHold: '1h' }, 0],
  [{ maxHold: Infinity }, 0],
])('a lock with the options %p is logged %d times when callers give up', async (options, count) => {
  const { clock, locks, warnings } = withMemory();
  begin(locks, 'k', { ...options, label });
  await clock.advance(59_000);
  await locks.tryAcquire('k');
  await clock.advance(1_000);
  expect(warnings).toEqual([]);

  await locks.tryAcquire('k');
  await locks.tryAcquire('k');
  expect(warnings).toEqual(Array(count).fill(LONG_HOLD));
});

test.each(['1h', Infinity] as const)('nothing is logged if the module has the maxHold %p', async (maxHold) => {
  const { clock, locks, warnings } = withMemory({ maxHold });
  begin(locks, 'k');
  await clock.advance(120_000);

  expect(await locks.tryAcquire('k')).toBeNull();
  expect(warnings).toEqual([]);
});

test('a caller that never gives up is noticed, even if the store has no request for it', async () => {
  const { clock, backend, locks, warnings } = withMemory();
  const acquire = jest.spyOn(backend, 'acquire');
  begin(locks, 'k', { label });
  await clock.advance(0);
  acquire.mockReturnValue(new Promise(() => undefined));

  begin(locks, 'k', { waitTimeout: Infinity });
  await clock.advance(600_000);

  expect(warnings).toEqual([LONG_HOLD]);
});

test('a caller that waits in another process is noticed', async () => {
  const { clock, backend, locks, warnings } = withMemory();
  const { locks: other } = withMemory({ backend });
  begin(locks, 'k', { label });
  await clock.advance(600_000);
  expect(warnings).toEqual([]);

  begin(other, 'k', { waitTimeout: Infinity });
  await clock.advance(600_000);
  expect(warnings).toEqual([LONG_HOLD]);
});

test('of many shared holders, only the oldest is logged', async () => {
  const { clock, locks, warnings } = withMemory();
  for (let i = 0; i < 20; i++) begin(locks, 'k', { mode: 'shared', label });
  await clock.advance(0);

  begin(locks, 'k', { waitTimeout: Infinity });
  await clock.advance(600_000);

  expect(warnings).toEqual([LONG_HOLD]);
});

test('a leader, a lock for the lifetime of the process, and the rest of a minHold are not logged', async () => {
  const { clock, backend, locks, warnings } = withMemory();
  const { locks: other } = withMemory({ backend });
  locks.lead('leader', () => {});
  await locks.acquire('lifetime', { onShutdown: 'release' });
  await locks.run('limited', () => {}, { minHold: '5m' });
  await clock.advance(0);

  const keys = ['leader', 'lifetime', 'limited'];
  const waiters = keys.map((key) => track(other.acquire(key, { waitTimeout: Infinity })));
  await clock.advance(200_000);
  for (const key of keys) expect(await locks.tryAcquire(key)).toBeNull();

  expect(waiters.map(({ value }) => value)).toEqual([undefined, undefined, undefined]);
  expect(warnings).toEqual([]);
});

test("a lock in the application's transaction is logged too", async () => {
  const clock = new FakeClock();
  const backend = Object.assign(new TestLockBackend({ clock }), { transactional: true });
  const current = new AsyncLocalStorage<object>();
  const transactions: Transactions = {
    get tx() {
      return current.getStore();
    },
    withTransaction: async (work) => (current.getStore() ? work() : current.run({}, work)),
  };
  const { locks, warnings } = withMemory({ backend, transactions });
  begin(locks, 'k', { label });
  await clock.advance(0);
  await clock.advance(60_000);

  begin(locks, 'k', { waitTimeout: 1_000 });
  await clock.advance(0);
  await clock.advance(1_000);

  expect(warnings).toEqual([LONG_HOLD]);
});
