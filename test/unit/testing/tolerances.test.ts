// The conformance kit tolerates some effects of a stalled machine. These tests plant a fault beside each tolerance.
import type { Claim, LockBackend, LockState } from '../../../lib/core/backend';
import { type FakeClock, lockBackendCases } from '../../../lib/testing';
import { deriveClaim } from '../../../lib/testing/derive-claim';
import { ALL_CAPABILITIES, type Change, memoryHarness } from '../../backends/memory/harness';
import { BROKEN } from './broken-backends';
import { wrap } from './wrap-backend';

const STALL = 1.2 * memoryHarness().ttl;

/** Runs the conformance case whose name begins with `name`, on a changed memory backend. */
function run(name: string, change: Change): Promise<void> {
  const found = lockBackendCases(ALL_CAPABILITIES).find((each) => each.name.startsWith(name))!;
  return found.run(memoryHarness(change));
}

/** Replaces methods of the backend, and keeps its other methods, including the optional ones. */
function overriding(methodsOf: (store: LockBackend, clock: FakeClock) => Partial<LockBackend>): Change {
  return (store, clock) => {
    const methods = methodsOf(store, clock);
    return new Proxy(store, {
      get(_, name: keyof LockBackend) {
        const member = methods[name] ?? store[name];
        return typeof member === 'function' ? member.bind(store) : member;
      },
    });
  };
}

const isHeldExclusively = ({ holders }: LockState): boolean => holders.some(({ mode }) => mode === 'exclusive');

/** Returns a claim that the store grants regardless of the holders and waiters of the claim's key. */
const unchecked = (claim: Claim): Claim => deriveClaim(claim, { key: `${claim.key} ${claim.holder}` });

describe('the order of a reader and a writer', () => {
  const HOLDS_BACK = 'a waiting exclusive claim holds back later shared ones';
  const GIVES_UP = 'shared claims behind an exclusive one that gives up';
  const WRONG_ORDER = 'expected a waiting exclusive claim to hold back a later shared claim';

  /** Creates a backend that drops its waiters to the end of the queue, after a stall, for the first `count` readers that find a waiter. */
  function overtaking({ count, stall }: { count: number; stall: number }) {
    const seen = { overtakes: 0 };
    const change = overriding((store, clock) => {
      const requeueWaiters = new Set<() => void>();
      const wait = async (claim: Claim): ReturnType<LockBackend['acquire']> => {
        const dropped = new AbortController();
        const requeue = (): void => dropped.abort();
        requeueWaiters.add(requeue);
        try {
          return await store.acquire(deriveClaim(claim, { signal: AbortSignal.any([claim.signal, dropped.signal]) }));
        } catch (error) {
          if (!dropped.signal.aborted) throw error;
          return await store.acquire(claim);
        } finally {
          requeueWaiters.delete(requeue);
        }
      };

      return {
        acquire(claim) {
          if (claim.mode === 'exclusive') return wait(claim);

          if (claim.wait && requeueWaiters.size > 0 && seen.overtakes < count) {
            seen.overtakes++;
            clock.stall(stall);
            for (const requeue of requeueWaiters) requeue();
          }
          return store.acquire(claim);
        },
      };
    });
    return { change, seen };
  }

  describe.each([HOLDS_BACK, GIVES_UP])('%s', (name) => {
    test('passes if readers overtake in two runs with a stall', async () => {
      const { change, seen } = overtaking({ count: 2, stall: STALL });
      await run(name, change);
      expect(seen.overtakes).toBe(2);
    });

    test('fails if readers overtake in three runs with a stall', async () => {
      await expect(run(name, overtaking({ count: 3, stall: STALL }).change)).rejects.toThrow(WRONG_ORDER);
    });

    test('fails if a reader overtakes once without a stall', async () => {
      await expect(run(name, overtaking({ count: 1, stall: 0 }).change)).rejects.toThrow(WRONG_ORDER);
    });

    test('fails if a reader overtakes once, and only the rest of the run is slow', async () => {
      const slowReleases = wrap((_, clock) => ({
        grant: (inner) => ({ release: (outcome) => inner.release(outcome).finally(() => clock.stall(STALL)) }),
      }));
      const { change } = overtaking({ count: 1, stall: 0 });
      const running = run(name, (store, clock) => slowReleases(change(store, clock), clock));
      await expect(running).rejects.toThrow(WRONG_ORDER);
    });

    test('fails if the waiting writer is granted once beside the holder, when the reader arrives', async () => {
      const change = overriding((store) => {
        let grantWriter: (() => void) | undefined;
        return {
          acquire(claim) {
            if (claim.mode === 'shared' && claim.wait) grantWriter?.();
            if (claim.mode === 'shared' || !claim.wait || grantWriter) return store.acquire(claim);

            // Keeps the writer's place in the queue, so that the backend has no other fault.
            const queued = store.acquire(claim);
            return new Promise((resolve, reject) => {
              queued.catch(reject);
              grantWriter = () => {
                grantWriter = () => undefined;
                resolve(store.acquire(unchecked(claim)));
              };
            });
          },
        };
      });
      await expect(run(name, change)).rejects.toThrow(/exclusive claim .* to be pending, but it was granted/);
    });
  });

  test.each([
    { wait: false, stall: 0 },
    { wait: false, stall: STALL },
    { wait: true, stall: 0 },
    { wait: true, stall: STALL },
  ])('fails if one reader (wait: $wait) joins an exclusive holder after $stall ms', async ({ wait, stall }) => {
    let hasJoined = false;
    const change = overriding((store, clock) => ({
      async acquire(claim) {
        const isCandidate = claim.mode === 'shared' && claim.wait === wait && !hasJoined;
        if (!isCandidate || !isHeldExclusively(await store.inspect!(claim.key))) return store.acquire(claim);

        hasJoined = true;
        clock.stall(stall);
        return store.acquire(unchecked(claim));
      },
    }));
    await expect(run(HOLDS_BACK, change)).rejects.toThrow('to be excluded, but it was granted');
  });

  test('fails if the writer is granted beside one reader that has overtaken it during a stall', async () => {
    let hasOvertaken = false;
    const change = overriding((store, clock) => ({
      async acquire(claim) {
        // The writer's grant arrives after the reader's.
        if (claim.mode === 'exclusive') {
          const grant = await store.acquire(claim);
          if (claim.wait) await new Promise<void>((resolve) => clock.setTimeout(resolve, 10));
          return grant;
        }
        if (!claim.wait || hasOvertaken) return store.acquire(claim);

        hasOvertaken = true;
        clock.stall(STALL);
        return store.acquire(unchecked(claim));
      },
    }));
    await expect(run(HOLDS_BACK, change)).rejects.toThrow(/exclusive claim .* to be pending, but it was granted/);
  });
});

describe('an expired lease', () => {
  test.each(['a lock that is renewed outlives its ttl', 'a lock is kept for as long as its section runs'])(
    'does not excuse a backend whose renewals are always too late: %s',
    async (name) => {
      const change = wrap((_, clock) => ({
        renew(grants, next) {
          clock.stall(grants[0]!.claim.ttl);
          return next(grants);
        },
      }));
      await expect(run(name, change)).rejects.toThrow('expected renewals to prolong the lock');
    },
  );

  test('does not excuse a loss before the deadline', async () => {
    const change = wrap(() => ({ renew: async (grants) => grants.map(() => null) }));
    await expect(run('a grant is never said to be valid', change)).rejects.toThrow('renewed before its deadline');
  });

  test('does not excuse a backend whose grants always arrive after their deadline', async () => {
    const change = wrap((_, clock) => ({ grant: () => ({ validUntil: clock.now() - 1 }) }));
    await expect(run('a holder that is cut off', change)).rejects.toThrow('to arrive before its deadline');
  });
});

describe('an expired record of once()', () => {
  const NAME = 'work that was done is not repeated';

  test('is tolerated after a stall', async () => {
    let hasStalled = false;
    const change = overriding((store, clock) => ({
      async remember(key, work, holding) {
        await store.remember!(key, work, holding);
        if (!hasStalled) clock.stall(STALL);
        hasStalled = true;
      },
    }));
    await run(NAME, change);
    expect(hasStalled).toBe(true);
  });

  test('does not excuse a slow backend that records nothing', async () => {
    const change = overriding((_, clock) => ({ remember: async () => clock.stall(4 * STALL) }));
    await expect(run(NAME, change)).rejects.toThrow('expected the work not to be repeated');
  });
});

describe('a repeated question', () => {
  test('does not excuse an inspect() that never counts a waiter', async () => {
    const change = overriding((store) => ({
      inspect: async (key) => ({ ...(await store.inspect!(key)), waiters: 0 }),
    }));
    await expect(run('inspect tells who holds a lock', change)).rejects.toMatchObject({ actual: 0, expected: 1 });
  });

  test('does not excuse an inspect() that misses the holder once', async () => {
    let calls = 0;
    const change = overriding((store) => ({
      inspect: async (key) => (++calls === 2 ? { holders: [], waiters: 0 } : store.inspect!(key)),
    }));
    await expect(run('inspect tells who holds a lock', change)).rejects.toMatchObject({ actual: [] });
  });

  test('does not excuse a backend that keeps renewing a force-released lock', async () => {
    const change = overriding((_, clock) => ({ renew: async (grants) => grants.map(() => clock.now() + 1) }));
    await expect(run('free ends a lock', change)).rejects.toMatchObject({ expected: [null] });
  });

  test('does not excuse a backend that confirms renewals without its store', async () => {
    const { change } = BROKEN['confirms renewals without asking the store']!;
    await expect(run('a renewal that is not answered', change)).rejects.toThrow('expected undefined, got');
  });
});

test('an abort does not excuse another error of the claim', async () => {
  const failure = new TypeError('a bug in the handling of aborts');
  const change = wrap(() => ({
    async acquire(claim, next) {
      await Promise.resolve();
      if (claim.signal.aborted) throw failure;
      return next(claim);
    },
  }));
  await expect(run('tokens increase over abandoned claims', change)).rejects.toMatchObject({ actual: failure });
});
