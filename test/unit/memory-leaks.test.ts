import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { getEventListeners } from 'node:events';
import v8 from 'node:v8';
import vm from 'node:vm';
import type * as nestlock from '../../lib';
import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import { LockUnavailableError } from '../../lib/core/errors';
import { LockService } from '../../lib/core/lock-service';
import { TTL, begin, countingController, track, withMemory, withScript } from './support';

v8.setFlagsFromString('--expose-gc');
const collectGarbage = vm.runInNewContext('gc') as () => void;

/** Returns the size of the heap after garbage collection, in bytes. */
async function heap(): Promise<number> {
  for (let i = 0; i < 3; i++) {
    await new Promise((resolve) => setImmediate(resolve));
    collectGarbage();
  }
  return process.memoryUsage().heapUsed;
}

const KEYS = 1_000;

/** Returns a long key, so that leaked keys are measurable. */
const keyOf = (i: number): string => `${'k'.repeat(1_000)}:${i}`;

interface Rounds {
  /** The number of keys in the warm-up round, and in each later round. */
  readonly warmUp: number;
  readonly keys: number;
  /** The heap growth that counts as a leak, in bytes per key. */
  readonly leak: number;
}

/**
 * Asserts that the heap stops growing after a warm-up round. Tries up to three rounds: a leak shows in every round, but noise from earlier
 * tests and from V8's compiler only in some.
 *
 * @param round - uses the keys in the given range, and returns the size of the heap
 */
async function expectNoLeak(
  round: (from: number, to: number) => Promise<number>,
  { warmUp = 200, keys = KEYS, leak = 500 }: Partial<Rounds> = {},
): Promise<void> {
  let before = await round(0, warmUp);
  let bytesPerKey = Infinity;
  for (let i = 0; i < 3 && bytesPerKey >= leak; i++) {
    const after = await round(warmUp + i * keys, warmUp + (i + 1) * keys);
    bytesPerKey = (after - before) / keys;
    before = after;
  }
  expect(bytesPerKey).toBeLessThan(leak);
}

test('the repeated rounds of the check do not hide a planted leak', async () => {
  const leaked: number[][] = [];
  const round = (from: number, to: number) => {
    for (let i = from; i < to; i++) leaked.push(Array<number>(2_000).fill(i)); // far more than the noise
    return heap();
  };
  await expect(expectNoLeak(round)).rejects.toThrow('toBeLessThan');
});

function abortedSoon(): AbortSignal {
  const controller = new AbortController();
  setImmediate(() => controller.abort());
  return controller.signal;
}

describe('many different keys leave no memory behind, in the core or in the memory backend', () => {
  const cases: [string, (script: ReturnType<typeof withMemory>, key: string) => Promise<unknown>][] = [
    ['run', ({ locks }, key) => locks.run(key, () => {})],
    ['a failed body', ({ locks }, key) => locks.run(key, () => Promise.reject(new Error('mine'))).catch(() => {})],
    ['a handle', ({ locks }, key) => locks.acquire(key).then((lock) => lock.release())],
    ['one try', ({ locks }, key) => locks.tryAcquire(key).then((lock) => lock?.release())],
    ['a refused try', ({ locks }, key) => locks.tryAcquire([key, 'held'])],
    ['shared', ({ locks }, key) => locks.run(key, () => {}, { permits: 3 })],
    ['one behind the other', ({ locks }, key) => Promise.all([locks.run(key, () => {}), locks.run(key, () => {})])],
    ['an abort', ({ locks }, key) => locks.run([key, 'held'], () => {}, { signal: abortedSoon() }).catch(() => {})],
    [
      'an aborted signal',
      ({ locks }, key) => locks.run(key, () => {}, { signal: AbortSignal.abort() }).catch(() => {}),
    ],
    [
      'a lost lock',
      ({ locks, clock }, key) => locks.run(key, () => clock.stall(2_000), { ttl: 1_000 }).catch(() => {}),
    ],
  ];

  test.each(cases)('%s', async (_, call) => {
    const script = withMemory();
    const holder = begin(script.locks, 'held', { ttl: 2 ** 31 - 1 });
    const round = async (from: number, to: number) => {
      for (let i = from; i < to; i += 100) {
        await Promise.all(Array.from({ length: 100 }, (_, j) => call(script, keyOf(i + j))));
      }
      await script.clock.advance(TTL);
      script.warnings.length = 0;
      return heap();
    };
    await expectNoLeak(round);
    holder.finish();
    await script.clock.advance(0);
  });

  test('timeouts, and claims while the store is down', async () => {
    const { clock, backend, locks } = withScript();
    const round = async (from: number, to: number) => {
      backend.onAcquire = (claim) => claim.contended();
      const calls = Array.from({ length: to - from }, (_, i) =>
        track(locks.acquire(keyOf(from + i), { waitTimeout: 10 })),
      );
      await clock.advance(10);
      backend.onAcquire = (claim) => claim.fail(new LockUnavailableError('down'));
      for (let i = from; i < to; i++) calls.push(track(locks.acquire(keyOf(i))));
      await clock.advance(0);
      expect(calls.every(({ state }) => state === 'rejected')).toBe(true);
      backend.claims.length = backend.commands.length = calls.length = 0;
      return heap();
    };
    await expectNoLeak(round, { warmUp: 100 });
  });

  test('10,000 keys, one after the other', async () => {
    const { clock, locks } = withMemory();
    const round = async (from: number, to: number) => {
      for (let i = from; i < to; i++) await locks.run(keyOf(i), () => {});
      await clock.advance(TTL);
      return heap();
    };
    await expectNoLeak(round, { warmUp: 10_000, keys: 10_000, leak: 100 });
  });
});

test('memory that many keys needed at the same time is freed when all are released', async () => {
  const { locks } = withMemory();
  // Each round holds more keys than the previous one, so that memory which is kept for reuse grows too.
  const round = async (_: number, to: number) => {
    const held = await Promise.all(Array.from({ length: to }, (_, i) => locks.acquire(keyOf(i))));
    await Promise.all(held.splice(0).map((lock) => lock.release()));
    return heap();
  };
  await expectNoLeak(round, { warmUp: 100, keys: 4 * KEYS, leak: 300 });
  await locks.run('one more', () => {}); // keeps the service reachable until here
});

test.each([
  ['different keys', keyOf, {}],
  ['one key', () => 'job', { keys: 10 * KEYS, leak: 50 }],
])(
  'sections that each start the next one from inside keep nothing of earlier ones in memory: %s',
  async (_, keyOf, rounds) => {
    const { locks } = withMemory();
    let ticks = 0;
    // Each round continues in the async context of the previous round's last section. A new chain would let a leaked one be collected.
    let inLastSection = AsyncResource.bind((work: () => unknown) => work());
    const round = (_: number, until: number) =>
      new Promise<number>((resolve) => {
        const next = (): unknown => {
          if (++ticks < until) return tick();
          inLastSection = AsyncResource.bind((work: () => unknown) => work());
          return resolve(heap());
        };
        const tick = (): unknown => locks.run(keyOf(ticks), () => void setImmediate(next));
        inLastSection(tick);
      });
    await expectNoLeak(round, rounds);
  },
);

test('a request that has ended is not kept in memory by the timers of locks that others hold', async () => {
  const request = new AsyncLocalStorage<object>();
  const locks = new LockService({ backend: memoryBackend(), ttl: 1_000 });
  const holdOnce = (): WeakRef<object> => {
    const context = {};
    void request.run(context, () => locks.run('a', () => {}));
    return new WeakRef(context);
  };
  const context = holdOnce(); // this call starts the renewal timer, which all locks of the service share
  const lock = await locks.acquire('b'); // keeps being renewed during the loop
  while (context.deref() !== undefined) await heap(); // the test times out if the context is retained
  await lock.release();
});

test('copies of nestlock that a test runner has loaded and dropped can be garbage-collected', async () => {
  const load = (): WeakRef<object> => {
    let copy!: typeof nestlock;
    jest.isolateModules(() => (copy = jest.requireActual('../../lib')));
    return new WeakRef(copy.LockService);
  };
  const copy = load();
  load(); // loads a second copy, because Jest keeps the most recently loaded copy in memory
  while (copy.deref() !== undefined) await heap(); // the test times out if the copy is retained
});

test('sections that join an outer one leave no listener on its signal', async () => {
  const { locks } = withMemory();
  await locks.run('a', async (outer) => {
    const warned = jest.fn();
    process.on('warning', warned);
    for (let i = 0; i < 30; i++) {
      await locks.run(['a', `b${i}`], ({ signal }) => expect(signal.aborted).toBe(false), { reentrant: true });
    }
    await new Promise((resolve) => setImmediate(resolve));
    process.off('warning', warned);
    expect(warned).not.toHaveBeenCalled();
    expect(getEventListeners(outer.signal, 'abort')).toEqual([]);
  });
});

test('a grant has a single listener, however often it is handed off', async () => {
  const { clock, backend, locks } = withScript();
  backend.grantAll();
  const calls = Array.from({ length: 5 }, () => track(locks.run('k', () => {})));
  await clock.advance(0);
  expect(calls.map(({ state }) => state)).toEqual(Array(5).fill('fulfilled'));
  expect(backend.grants).toHaveLength(1);
  expect(backend.lastGrant.listeners).toHaveLength(1);
});

test('a mix of grants, failures, losses and aborts leaves no timer, listener or unhandled rejection', async () => {
  const unhandled: unknown[] = [];
  const listener = (reason: unknown) => unhandled.push(reason);
  process.on('unhandledRejection', listener);
  try {
    const { clock, backend, locks } = withScript();
    const signals = Array.from({ length: 100 }, () => countingController());
    backend.onRenew = (renewal) => {
      const dice = backend.renewals.length % 4;
      if (dice === 0) renewal.fail(new Error('down'));
      else if (dice === 1) renewal.answerWith(null);
      else renewal.confirm();
    };
    backend.onRelease = async (grant) => {
      if (grant.fence % 7n === 0n) throw new Error('down');
      return grant.fence % 5n === 0n ? 'lost' : 'released';
    };
    backend.onAcquire = (claim) => {
      const dice = backend.claims.length % 5;
      if (dice === 0) claim.fail(new LockUnavailableError('down'));
      else if (dice === 1) setImmediate(() => claim.grant());
      else if (dice === 2) claim.contended();
      else claim.grant();
    };
    const calls = signals.map(({ signal }, i) => {
      const options = {
        signal,
        waitTimeout: 100 * (i % 7),
        permits: i % 3 === 0 ? 2 : undefined,
        minHold: (i % 2) * 50,
      };
      const keys = i % 4 === 0 ? [`k${i % 5}`, `k${i % 3}`] : `k${i % 5}`;
      return track(locks.run(keys, () => (i % 6 === 0 ? Promise.reject(new Error('mine')) : i), options));
    });
    await clock.advance(50);
    signals.forEach((controller, i) => i % 10 === 9 && controller.abort());
    await clock.advance(3 * TTL);
    for (const claim of backend.claims) claim.fail(new LockUnavailableError('down'));
    await clock.advance(3 * TTL);
    expect(calls.filter(({ state }) => state === 'pending')).toEqual([]);
    expect(clock.pending).toBe(0);
    const leaking = signals.filter(({ listeners, signal }) => !signal.aborted && listeners !== 0);
    expect(leaking.map(({ listeners }) => listeners)).toEqual([]);
    expect(unhandled).toEqual([]);
  } finally {
    process.off('unhandledRejection', listener);
  }
});

test('tryAcquire calls for different keys have separate signals', async () => {
  const { backend, locks } = withScript();
  for (let i = 0; i < 3; i++) track(locks.tryAcquire(`k${i}`));
  const signals = backend.claims.map(({ claim }) => claim.signal);
  expect(new Set(signals).size).toBe(3);
});
