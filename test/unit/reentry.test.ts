import { LockLostError, LockReentryError } from '../../lib/core/errors';
import type * as heldLocks from '../../lib/core/sections/sections';
import { runOutsideSection } from '../../lib/core/sections/sections';
import type { LockKey } from '../../lib/core/input/key';
import type { Lock } from '../../lib/core/lock';
import { LockService } from '../../lib/core/lock-service';
import type { RunOptions } from '../../lib/core/options';
import { TTL, begin, gate, track, withMemory, withScript } from './support';

describe('a call for a key inside of its own section', () => {
  test.each([
    ['run', (locks: any) => locks.run('k', () => 'ran')],
    ['run, shared', (locks: any) => locks.run('k', () => 'ran', { mode: 'shared' })],
    ['run, one of several keys', (locks: any) => locks.run(['a', 'k'], () => 'ran')],
    ['acquire', (locks: any) => locks.acquire('k')],
    ['acquire, several keys', (locks: any) => locks.acquire(['a', 'k'])],
  ])('%s rejects with LockReentryError at once', async (_, call) => {
    const { backend, locks } = withScript();
    backend.grantAll();
    await locks.run('k', async () => {
      const error: unknown = await call(locks).catch((reason: unknown) => reason);
      expect(error).toBeInstanceOf(LockReentryError);
      expect(error).toMatchObject({ code: 'LOCK_REENTRY', key: 'k' });
    });
    expect(backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k']);
  });

  test('run rejects inside of a section of another key as well, even after an await', async () => {
    const { locks } = withMemory();
    await locks.run('k', () =>
      locks.run('other', async () => {
        await new Promise((resolve) => setImmediate(resolve));
        await expect(locks.run('k', () => {})).rejects.toThrow(LockReentryError);
      }),
    );
  });

  test('a call for another key or to another service gets its lock', async () => {
    const { backend, locks } = withMemory();
    const { locks: other } = withMemory({ backend, prefix: 'other:' });
    await locks.run('k', async () => {
      await expect(locks.run('k2', () => 'ran')).resolves.toBe('ran');
      await expect(other.run('k', () => 'ran', { reentrant: true })).resolves.toBe('ran');
      expect(other.current('k') === undefined).toBe(true);
    });
  });

  test('two services that share a backend exclude each other, even on the same async path', async () => {
    const { backend, locks } = withMemory();
    const { locks: other } = withMemory({ backend });
    await locks.run('k', async () => {
      await expect(other.tryAcquire('k')).resolves.toBeNull();
    });
  });

  test('a caller on another async path waits, even with reentrant: true', async () => {
    const { clock, locks } = withMemory();
    const first = begin(locks, 'k');
    const second = begin(locks, 'k', { reentrant: true });
    await clock.advance(0);
    expect(second.isRunning).toBe(false);
    first.finish();
    await clock.advance(0);
    expect(second.isRunning).toBe(true);
  });
});

test('a call without waiting is told that the lock is held, also by its own section', async () => {
  const { locks } = withMemory();
  await locks.run('k', async () => {
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    const busy = {
      code: 'LOCK_TIMEOUT',
      message: expect.stringContaining('held by the critical section that made this call'),
    };
    await expect(locks.acquire('k', { waitTimeout: 0 })).rejects.toMatchObject(busy);
    await expect(locks.run(['a', 'k'], () => 'ran', { waitTimeout: 0 })).rejects.toMatchObject(busy);
  });
  const { backend, locks: optimistic } = withScript({ attempts: 3 });
  backend.grantAll();
  // An optimistic lock is never busy, so the nested call fails as a re-entry even with `waitTimeout: 0`.
  const inner = optimistic.run('k', () => optimistic.run('k', () => 'ran', { waitTimeout: 0 }));
  await expect(inner).rejects.toThrow(LockReentryError);
});

test('another copy of nestlock in the process knows the sections of the first', async () => {
  const { locks } = withMemory();
  jest.resetModules();
  const { enclosingCalls } = jest.requireActual<typeof heldLocks>('../../lib/core/sections/sections');
  const body = (): boolean => enclosingCalls().some(({ fn }) => fn === body);
  expect([await locks.run('k', body), body()]).toEqual([true, false]);
});

describe('a call that the section does not await', () => {
  test.each<[string, LockKey, RunOptions]>([
    ['the same key', 'k', {}],
    ['one of several keys', ['a', 'k'], {}],
    ['a shared lock that becomes exclusive', 'k', { mode: 'shared' }],
  ])('waits for the end of the section, and gets a lock of its own: %s', async (_, key, held) => {
    const { clock, locks } = withMemory();
    const [end, fired] = [gate(), gate()];
    const order: string[] = [];
    const tokens: bigint[] = [];
    const note = (name: string) => (lock: Lock) => {
      order.push(name);
      tokens.push(lock.fencingTokens.get('k')!);
      expect(locks.current('k') === lock).toBe(true);
    };
    const section = (lock: Lock): Promise<void> => {
      note('outer')(lock);
      void locks.acquire(key).then((handle) => (order.push('handle'), handle.release()));
      setImmediate(() => {
        void locks.run(key, note('timer'));
        fired.open();
      });
      return end.opened;
    };
    const outer = track(locks.run('k', section, held));
    await fired.opened;
    const stranger = track(locks.run('k', note('stranger')));
    await clock.advance(100);
    expect(order).toEqual(['outer']);
    end.open();
    await clock.advance(0);
    expect([outer.state, stranger.state]).toEqual(['fulfilled', 'fulfilled']);
    expect(order[0]).toBe('outer');
    expect(order.sort()).toEqual(['handle', 'outer', 'stranger', 'timer']);
    expect(new Set(tokens).size).toBe(3);
  });

  test('is not part of the section if it runs apart, and neither are the calls that it makes', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const seen: unknown[] = [];
    const queued: Promise<unknown>[] = [];
    const outer = track(
      locks.run('k', () => {
        const body = async () => {
          seen.push(locks.current('other')?.held, locks.current('k'));
          setImmediate(() => queued.push(locks.run('k', () => seen.push('left behind'))));
          await locks.run('k', () => seen.push('called'), { reentrant: true });
        };
        queued.push(runOutsideSection(() => locks.run('other', body)));
        return end.opened;
      }),
    );
    while (queued.length < 2) await clock.advance(10);
    expect([seen, outer.state]).toEqual([[true, undefined], 'pending']);
    end.open();
    await Promise.all(queued);
    expect(seen.slice(2)).toEqual(['called', 'left behind']);
  });

  test('waits even if other sections inside await it, but not the one that holds the key', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    let deep!: Promise<unknown>;
    const outer = track(
      locks.run('k', () => {
        deep = locks.run('a', () => locks.run('b', () => locks.run('k', () => 'ran')));
        return end.opened;
      }),
    );
    await clock.advance(100);
    end.open();
    await expect(deep).resolves.toBe('ran');
    expect(outer.state).toBe('fulfilled');
  });
});

describe('a section that awaits a call for its own lock', () => {
  test.each<[string, (call: () => Promise<unknown>) => unknown]>([
    ['return', (call) => call()],
    ['await', async (call) => void (await call())],
    ['then', (call) => call().then((value) => value)],
    ['Promise.all', (call) => Promise.all([call()])],
    ['new Promise', (call) => new Promise((resolve, reject) => void call().then(resolve, reject))],
    ['runOutsideSection', (call) => runOutsideSection(call)],
  ])('gets a LockReentryError at once: %s', async (_, around) => {
    const { locks } = withMemory({ waitTimeout: Infinity });
    const inner = () => locks.run('other', () => locks.run('k', () => 'ran'));
    await expect(locks.run('k', () => around(inner))).rejects.toThrow(LockReentryError);
    expect([Error.stackTraceLimit, new Error('still a text').stack]).toEqual([100, expect.any(String)]);
  });

  test('gets an error when the call times out, if the await cannot be detected', async () => {
    const { clock, locks } = withMemory({ waitTimeout: 500 });
    const message = expect.stringMatching(
      /is held by the critical section that made this call: .*500 ms.*reentrant: true/,
    );
    const hidden = (call: Promise<unknown>) =>
      new Promise((resolve, reject) => {
        call.then(
          (value) => resolve(value),
          (error: Error) => reject(error),
        );
      });
    const outer = track(
      locks.run('k', () => hidden(runOutsideSection(() => locks.run('other', () => locks.acquire('k'))))),
    );
    while (outer.state === 'pending') await clock.advance(100);
    expect(outer.error).toMatchObject({ code: 'LOCK_TIMEOUT', message });
  });
});

describe('a body that returns a lazy thenable, as queries of many ORMs are', () => {
  test.each([
    ['a plain object', (start: () => Promise<unknown>) => ({ then: (...args: any) => start().then(...args) })],
    [
      'a subclass of Promise',
      (start: () => Promise<unknown>) =>
        new (class Query extends Promise<unknown> {
          static override readonly [Symbol.species] = Promise;
          override then(...args: any): Promise<any> {
            return start().then(...args);
          }
        })(() => {}),
    ],
  ])('has it run inside of the section: %s', async (_, lazy) => {
    const { locks } = withMemory();
    let started = 0;
    const query = async () => {
      started++;
      await Promise.resolve();
      return [locks.current('k')?.held, await locks.run('k', () => 'joined', { reentrant: true })];
    };
    await expect(locks.run('k', () => lazy(query))).resolves.toEqual([true, 'joined']);
    expect(started).toBe(1);
  });
});

describe('reentrant: true', () => {
  test('joins the hold: same lock, same token, no request to the store', async () => {
    const { backend, locks } = withScript();
    backend.grantAll();
    const result = await locks.run('k', (outer) =>
      locks.run(
        'k',
        (inner) => {
          expect(inner.fencingToken).toBe(outer.fencingToken);
          expect(inner.held).toBe(true);
          expect(inner === outer).toBe(true);
          return 'inner';
        },
        { reentrant: true },
      ),
    );
    expect(result).toBe('inner');
    expect(backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k']);
  });

  test('acquires the lock if there is none to join', async () => {
    const { locks } = withMemory();
    await expect(locks.run('k', (lock) => lock.held, { reentrant: true })).resolves.toBe(true);
  });

  test('the lock is released when the outermost section and every joined one have ended', async () => {
    const { clock, backend, locks } = withScript();
    backend.grantAll();
    const inner = gate();
    let joined!: Promise<boolean>;
    const outer = track(
      locks.run('k', (lock) => {
        joined = locks.run(
          'k',
          async () => {
            await inner.opened;
            return lock.held;
          },
          { reentrant: true },
        );
        joined.catch(() => {});
        return 'outer';
      }),
    );
    await clock.advance(100);
    expect(outer.state).toBe('pending');
    expect(backend.commands).toEqual(['acquire nestlock:k']);
    inner.open();
    await clock.advance(0);
    await expect(joined).resolves.toBe(true);
    expect(outer.value).toBe('outer');
    expect(backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k']);
  });

  test('joined sections may be nested, side by side, and fail on their own', async () => {
    const { backend, locks } = withScript();
    backend.grantAll();
    const join = <T>(body: () => T | Promise<T>) => locks.run('k', body, { reentrant: true });
    await locks.run('k', async (lock) => {
      const error = new Error('mine');
      await expect(join(() => Promise.reject(error))).rejects.toBe(error);
      expect(lock.held).toBe(true);
      await expect(join(() => join(() => join(() => 'deep')))).resolves.toBe('deep');
      await expect(Promise.all([join(() => 1), join(async () => 2)])).resolves.toEqual([1, 2]);
      expect(lock.held).toBe(true);
    });
    expect(backend.commands).toEqual(['acquire nestlock:k', 'release nestlock:k']);
  });

  test('if the outer section fails, the lock is kept until the joined one has ended', async () => {
    const { clock, backend, locks } = withScript();
    backend.grantAll();
    const inner = gate();
    const error = new Error('mine');
    const outer = track(
      locks.run('k', () => {
        void locks.run('k', () => inner.opened, { reentrant: true });
        throw error;
      }),
    );
    await clock.advance(10);
    expect(outer.state).toBe('pending');
    inner.open();
    await clock.advance(0);
    expect(outer.error).toBe(error);
    expect(backend.lastGrant.outcomes).toEqual([{ error }]);
  });

  test('a shared section joins an exclusive one as well as a shared one', async () => {
    const { locks } = withMemory();
    await locks.run('k', async (outer) => {
      const inner = await locks.run('k', (lock) => lock.fencingToken, { mode: 'shared', reentrant: true });
      expect(inner).toBe(outer.fencingToken);
    });
    await locks.run(
      'k',
      async (outer) => {
        const inner = await locks.run('k', (lock) => lock.fencingToken, { mode: 'shared', reentrant: true });
        expect(inner).toBe(outer.fencingToken);
      },
      { mode: 'shared' },
    );
  });

  test.each([true, false])('an exclusive section cannot join a shared one (reentrant: %s)', async (reentrant) => {
    const { locks } = withMemory();
    await locks.run(
      'k',
      async () => {
        const inner = locks.run('k', () => 'ran', { reentrant });
        await expect(inner).rejects.toMatchObject({
          code: 'LOCK_REENTRY',
          message: expect.stringMatching(/exclusive/),
        });
      },
      { mode: 'shared' },
    );
  });

  test('a lost lock cannot be joined', async () => {
    const { clock, locks } = withMemory();
    let ran = false;
    const outer = track(
      locks.run('k', async () => {
        clock.stall(2 * TTL);
        await expect(locks.run('k', () => (ran = true), { reentrant: true })).rejects.toThrow(LockLostError);
        return 'outer';
      }),
    );
    await clock.advance(0);
    expect(outer.error).toMatchObject({ code: 'LOCK_LOST', result: 'outer' });
    expect(ran).toBe(false);
  });

  test('a loss rejects the joined section and the outer one', async () => {
    const { clock, locks } = withMemory();
    await expect(
      locks.run('k', async () => {
        await expect(locks.run('k', () => void clock.stall(2 * TTL), { reentrant: true })).rejects.toThrow(
          LockLostError,
        );
      }),
    ).rejects.toThrow(LockLostError);
  });

  test('a joined section resolves with its result, even if the release fails later', async () => {
    const { backend, locks } = withScript();
    backend.grantAll().onRelease = () => Promise.reject(new Error('down'));
    await expect(locks.run('k', () => locks.run('k', () => 'inner', { reentrant: true }))).resolves.toBe('inner');
  });
});

describe('several keys', () => {
  test('held keys are joined; the others are acquired, and released with the inner section', async () => {
    const { backend, locks } = withScript();
    backend.grantAll();
    await locks.run('b', async (outer) => {
      await locks.run(
        ['c', 'b', 'a'],
        (inner) => {
          expect(inner.keys).toEqual(['a', 'b', 'c']);
          expect(inner.fencingTokens.get('b')).toBe(outer.fencingToken);
          expect(inner.held).toBe(true);
        },
        { reentrant: true },
      );
      expect(outer.held).toBe(true);
    });
    const short = backend.commands.map((command) => command.replace('nestlock:', ''));
    expect(short).toEqual(['acquire b', 'acquire a', 'acquire c', 'release c', 'release a', 'release b']);
  });

  test('a section can join one of several keys that are held together', async () => {
    const { backend, locks } = withScript();
    backend.grantAll();
    await locks.run(['a', 'b'], async (outer) => {
      await locks.run(
        'b',
        (inner) => {
          expect(inner.keys).toEqual(['b']);
          expect(inner.fencingToken).toBe(outer.fencingTokens.get('b'));
        },
        { reentrant: true },
      );
    });
    expect(backend.claims).toHaveLength(2);
  });

  test('if the missing keys are busy, the joined ones stay held', async () => {
    const { clock, backend, locks } = withScript();
    backend.onAcquire = (claim) => (claim.claim.key === 'nestlock:b' ? claim.refuse() : claim.grant());
    const outer = track(
      locks.run('a', async (lock) => {
        const inner = locks.run(['a', 'b'], () => {}, { reentrant: true, waitTimeout: 0 });
        await expect(inner).rejects.toMatchObject({ code: 'LOCK_TIMEOUT', key: 'b' });
        return lock.held;
      }),
    );
    await clock.advance(0);
    expect(outer.value).toBe(true);
    expect(backend.commands.at(-1)).toBe('release nestlock:a');
  });

  test('a section that has joined one of several keys can join the others as long as it runs', async () => {
    const { clock, locks } = withMemory();
    const later = gate();
    let deep: unknown;
    const outer = track(
      locks.run(['a', 'b'], () => {
        const inner = async () => {
          await later.opened;
          deep = await locks
            .run('a', () => 'joined', { reentrant: true, waitTimeout: 50 })
            .catch((error: unknown) => error);
        };
        void locks.run('b', inner, { reentrant: true });
      }),
    );
    await clock.advance(10);
    later.open();
    await clock.advance(100);
    expect(deep).toBe('joined');
    expect(outer.state).toBe('fulfilled');
  });
});

describe('current()', () => {
  test('returns the innermost lock of the async path, or the one that holds the given key', async () => {
    const { locks } = withMemory();
    expect(locks.current() === undefined).toBe(true);
    await locks.run('a', (a) =>
      locks.run('b', async (b) => {
        expect(locks.current() === b).toBe(true);
        expect(locks.current('a') === a).toBe(true);
        expect(locks.current('b') === b).toBe(true);
        expect(locks.current('c') === undefined).toBe(true);
        await new Promise((resolve) => setImmediate(resolve));
        expect(locks.current() === b).toBe(true);
      }),
    );
    expect(locks.current() === undefined).toBe(true);
  });

  test('returns the common lock of several keys', async () => {
    const { locks } = withMemory();
    await locks.run(['a', 'b'], (lock) => {
      expect(locks.current() === lock).toBe(true);
      expect(locks.current('b') === lock).toBe(true);
    });
  });

  test('does not return handles, which are never joined', async () => {
    const { locks } = withMemory();
    const handle = await locks.acquire('k');
    expect(locks.current('k') === undefined).toBe(true);
    await expect(locks.run('k', () => {}, { reentrant: true, waitTimeout: 0 })).rejects.toMatchObject({
      code: 'LOCK_TIMEOUT',
    });
    await handle.release();
  });

  test('does not return locks of other async paths', async () => {
    const { clock, locks } = withMemory();
    begin(locks, 'k');
    await clock.advance(0);
    expect(locks.current('k') === undefined).toBe(true);
  });

  test('refuses an empty key', () => {
    const { locks } = withMemory();
    expect(() => locks.current('')).toThrow(expect.objectContaining({ code: 'LOCK_KEY' }));
  });
});

describe('a section that has ended', () => {
  test('is no longer known to work that it left running', async () => {
    const { clock, locks } = withMemory();
    const after = gate();
    let seen: (Lock | undefined)[] = [];
    let left!: Promise<unknown>;
    await locks.run('k', () => {
      left = after.opened.then(() => {
        seen = [locks.current(), locks.current('k')];
        return locks.run('k', () => 'ran');
      });
    });
    after.open();
    await clock.advance(0);
    expect(seen.every((lock) => lock === undefined)).toBe(true);
    await expect(left).resolves.toBe('ran');
  });

  test('is no longer known to work that it left running in an outer section, but the outer one is', async () => {
    const { clock, locks } = withMemory();
    const after = gate();
    let seen: boolean[] = [];
    const outer = track(
      locks.run('a', async (a) => {
        await locks.run(
          ['a', 'b'],
          () => {
            void after.opened.then(() => {
              seen = [locks.current() === a, locks.current('a') === a, locks.current('b') === undefined];
            });
          },
          { reentrant: true },
        );
        after.open();
        await new Promise((resolve) => setImmediate(resolve));
      }),
    );
    await clock.advance(0);
    await clock.advance(0);
    expect(outer.state).toBe('fulfilled');
    expect(seen).toEqual([true, true, true]);
  });

  test('is no longer known when its own body has released the lock', async () => {
    const { locks } = withMemory();
    await locks.run('k', async (lock) => {
      await lock.release();
      expect(locks.current() === undefined).toBe(true);
      await expect(locks.run('k', () => 'again')).resolves.toBe('again');
    });
  });

  test('has ended when run returns, even if minHold keeps the lock', async () => {
    const { clock, locks } = withMemory();
    const after = gate();
    let left!: Promise<unknown>;
    const options = { minHold: 1_000 };
    await locks.run('k', () => void (left = after.opened.then(() => locks.run('k', () => 'ran'))), options);
    after.open();
    await clock.advance(1_000);
    await expect(left).resolves.toBe('ran');
  });
});

describe('a section that has joined a lock', () => {
  test('cannot end it with release() or `await using`', async () => {
    const { locks } = withMemory();
    await locks.run('k', async (outer) => {
      await locks.run('k', (inner) => inner.release(), { reentrant: true });
      expect([outer.held, outer.signal.aborted]).toEqual([true, false]);
      await locks.run(['k', 'other'], (inner) => inner[Symbol.asyncDispose](), { reentrant: true });
      expect(outer.held).toBe(true);
      await expect(locks.run('k', () => {})).rejects.toThrow(LockReentryError);
      await outer.release();
      expect(outer.held).toBe(false);
    });
  });

  test('can release the keys that it acquired itself', async () => {
    const { clock, locks } = withMemory();
    await locks.run('k', () =>
      locks.run(
        ['k', 'other'],
        async (inner) => {
          await inner.release();
          const other = track(locks.tryAcquire('other'));
          await clock.advance(0);
          expect(other.value).not.toBeNull();
        },
        { reentrant: true },
      ),
    );
  });

  test('several keys stay held until the last section that joined one of them has ended', async () => {
    const { clock, locks } = withMemory();
    const [a, b] = [gate(), gate()];
    const outer = track(
      locks.run(['a', 'b'], () => {
        void locks.run('a', () => a.opened, { reentrant: true });
        void locks.run('b', () => b.opened, { reentrant: true });
      }),
    );
    a.open();
    await clock.advance(0);
    const other = track(locks.run('b', () => 'ran'));
    await clock.advance(0);
    expect([outer.state, other.state]).toEqual(['pending', 'pending']);
    b.open();
    await clock.advance(0);
    expect([outer.state, other.value]).toEqual(['fulfilled', 'ran']);
  });
});

test('a reentrant call does not start if it loses the re-entered lock while it waits for another key', async () => {
  const { clock, backend, locks } = withMemory();
  const other = new LockService({ backend });
  const second = await other.acquire('b');
  const work = jest.fn();
  const outer = track(locks.run('a', () => locks.run(['a', 'b'], work, { reentrant: true }), { maxHold: 500 }));
  await clock.advance(1_000);
  await second.release();
  await clock.advance(0);
  expect([outer.error, work.mock.calls]).toEqual([expect.objectContaining({ code: 'LOCK_LOST', key: 'a' }), []]);
  await expect(other.tryAcquire(['a', 'b'])).resolves.not.toBeNull();
});
