// Runs fleets of services whose workers all use one key, in virtual time.
import { LeaseStrategy } from '../../../../lib/backends/kit/lease/lease.strategy';
import { memoryBackend } from '../../../../lib/backends/memory/memory.backend';
import type { LockBackend } from '../../../../lib/core/backend';
import { LockService, type LockServiceInit } from '../../../../lib/core/lock-service';
import { sleep } from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';
import { Store } from './row-store';
import { seedDelays } from './seed-delays';

jest.mock('node:crypto', () => ({ ...jest.requireActual<object>('node:crypto'), randomInt: jest.fn() }));

beforeEach(() => seedDelays(1));

interface Fleet {
  /** The options of each instance. */
  readonly instances: readonly Partial<LockServiceInit>[];
  readonly sectionMs: number;
  /** The duration of the first instance's critical sections, if it differs. */
  readonly firstSectionMs?: number;
  readonly workers?: number;
  /** The round trip to a polled database, in ms. Without it, the fleet uses the FIFO queue of the memory backend. */
  readonly roundTrip?: number | undefined;
}

const DURATION = 20_000;

const withDefaults = (length: number): Fleet['instances'] => Array.from({ length }, () => ({}));

function polledBackend(store: Store, roundTrip: number): LockBackend {
  const strategy = store.strategy(roundTrip / 2);
  return {
    name: 'polled',
    clock: store.clock,
    acquire: (claim) => strategy.acquire(claim),
    inspect: (key) => strategy.inspect(key),
    renew: (grants) => strategy.renew(grants),
  };
}

/** Lets each worker call `run` in a loop. `callsPerGrant` refers to the second half, when the queue has formed. */
async function run({ instances, sectionMs, firstSectionMs = sectionMs, workers = 2, roundTrip }: Fleet) {
  const store = new Store();
  const { clock } = store;
  const memory = memoryBackend({ clock });
  const calls = instances.map(() => 0);
  const errors: unknown[] = [];

  const work = async (locks: LockService, instance: number): Promise<void> => {
    for (;;) {
      try {
        await locks.run('k', () => sleep(clock, instance === 0 ? firstSectionMs : sectionMs));
        calls[instance]!++;
      } catch (error) {
        errors.push(error);
      }
      await sleep(clock, 1);
    }
  };
  for (const [instance, options] of instances.entries()) {
    const backend = roundTrip === undefined ? memory : polledBackend(store, roundTrip);
    const locks = new LockService({ backend, prefix: '', ...options });
    for (let i = 0; i < workers; i++) void work(locks, instance);
  }

  const total = (): number => calls.reduce((sum, count) => sum + count);
  await clock.advance(DURATION / 2);
  const firstHalf = total();
  store.log.length = 0;
  await clock.advance(DURATION / 2);

  const grants = store.log.filter(({ kind }) => kind === 'release').length;
  return { calls, errors, callsPerGrant: (total() - firstHalf) / grants };
}

describe.each([
  ['a FIFO queue', undefined],
  ['a polled row', 2],
])('with %s', (_, roundTrip) => {
  test.each([
    [16, 50],
    [100, 10],
  ])('%d instances with critical sections of %d ms all get turns, and no call times out', async (count, sectionMs) => {
    const { calls, errors } = await run({ instances: withDefaults(count), sectionMs, roundTrip });
    expect(errors).toEqual([]);
    expect(Math.min(...calls)).toBeGreaterThanOrEqual(4);
  });
});

test.each([
  [2, undefined],
  [5, undefined],
  [2, 40],
])(
  'of %d instances, one with slow calls does not shorten the turns of the others (round trip: %p)',
  async (count, roundTrip) => {
    const { calls } = await run({ instances: withDefaults(count), firstSectionMs: 3_000, sectionMs: 10, roundTrip });
    const [slow, ...others] = calls;
    expect(slow).toBeGreaterThanOrEqual(4);
    expect(Math.min(...others)).toBeGreaterThan(100);
  },
);

test('calls succeed if the store refuses to count the waiters', async () => {
  const inspect = jest.spyOn(LeaseStrategy.prototype, 'inspect').mockRejectedValue(new Error('denied'));
  const { errors } = await run({ instances: withDefaults(3), sectionMs: 500, roundTrip: 2 });
  expect(inspect).toHaveBeenCalled();
  expect(errors).toEqual([]);
  inspect.mockRestore();
});

test('an instance with a short waitTimeout gets the same share', async () => {
  const { calls, errors } = await run({ instances: [{}, { waitTimeout: '2s' }], sectionMs: 20 });
  expect(errors).toEqual([]);
  expect(Math.min(...calls)).toBeGreaterThan(0.9 * Math.max(...calls));
});

test('without hand-offs, busy workers meet a waitTimeout of 2 s', async () => {
  const instances = Array.from({ length: 16 }, () => ({ waitTimeout: 2_000, maxLocalHandoffs: 0 }));
  const { calls, errors } = await run({ instances, sectionMs: 50 });
  expect(errors).toEqual([]);
  expect(Math.max(...calls) - Math.min(...calls)).toBeLessThanOrEqual(1);
});

describe('requests beside four instances of busy workers', () => {
  /** Sends a request of 5 ms in each interval, and returns the number of requests that fail within a minute. */
  async function countTimeouts(intervalMs: number, web: Partial<LockServiceInit>, workers: Partial<LockServiceInit>) {
    const clock = new FakeClock();
    const backend = memoryBackend({ clock });

    const work = async (locks: LockService): Promise<void> => {
      for (;;) await locks.run('k', () => sleep(clock, 50)).catch(() => undefined);
    };
    for (let instance = 0; instance < 4; instance++) {
      const locks = new LockService({ backend, ...workers });
      void work(locks);
      void work(locks);
    }

    const locks = new LockService({ backend, ...web });
    let timeouts = 0;
    for (let elapsed = 0; elapsed < 60_000; elapsed += intervalMs) {
      locks.run('k', () => sleep(clock, 5)).catch(() => timeouts++);
      await clock.advance(intervalMs);
    }
    return timeouts;
  }

  test('25 requests per second need more than the default hand-offs', async () => {
    expect(await countTimeouts(40, {}, {})).toBeGreaterThan(0);
    expect(await countTimeouts(40, { maxLocalHandoffs: 200 }, {})).toBe(0);
  });

  test('with a waitTimeout of 3 s, only the workers can do without hand-offs', async () => {
    const withoutHandOffs = { waitTimeout: 3_000, maxLocalHandoffs: 0 };
    expect(await countTimeouts(100, withoutHandOffs, withoutHandOffs)).toBeGreaterThan(0);
    expect(await countTimeouts(100, { waitTimeout: 3_000 }, withoutHandOffs)).toBe(0);
  });
});

test('a lone instance with a short waitTimeout uses all hand-offs of each grant', async () => {
  const { callsPerGrant } = await run({ instances: [{ waitTimeout: 250 }], workers: 4, sectionMs: 5, roundTrip: 30 });
  expect(callsPerGrant).toBeGreaterThan(30);
});

test('with a distant store, a turn lasts at least one round trip', async () => {
  const { callsPerGrant, errors } = await run({ instances: withDefaults(40), sectionMs: 2, roundTrip: 40 });
  expect(errors).toEqual([]);
  expect(callsPerGrant).toBeGreaterThan(18);
});
