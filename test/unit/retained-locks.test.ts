import { LockReentryError } from '../../lib/core/errors';
import type { Lock } from '../../lib/core/lock';
import type { LockService } from '../../lib/core/lock-service';
import type { RunOptions } from '../../lib/core/options';
import { RetainedLocks } from '../../lib/core/sections/retained-locks';
import { runWithRetained } from '../../lib/core/sections/sections';
import { runnerOf } from '../../lib/core/service-core';
import { withMemory } from './support';

/** Runs a handler that locks `k`, and returns while its request still keeps the lock. */
async function afterHandler(options: RunOptions = {}) {
  const { locks } = withMemory({ waitTimeout: 0 });
  const request = new RetainedLocks();
  const intercept = <T>(work: () => T): T => runWithRetained(request, work);
  const fn = (lock: Lock): Lock => lock;
  const call = { key: 'k', fn, options, method: { where: 'Orders.ship' }, retains: true, isHandler: true };
  const kept = await intercept(() => runnerOf(locks).run(call));
  return { locks, request, intercept, kept };
}

describe('a call in an interceptor', () => {
  test.each<[RunOptions, RunOptions]>([
    [{}, {}],
    [{}, { mode: 'shared' }],
    [{ permits: 2 }, { permits: 3 }],
  ])("borrows the handler's lock %p for %p", async (ofHandler, ofCall) => {
    const { locks, intercept, kept } = await afterHandler(ofHandler);
    const token = await intercept(() => locks.run('k', (lock) => lock.fencingToken, ofCall));
    expect(token).toBe(kept.fencingToken);
    expect(kept.held).toBe(true);
  });

  test.each<[string, RunOptions, (locks: LockService) => Promise<unknown>]>([
    ['acquire()', {}, (locks) => locks.acquire('k')],
    ['tryAcquire() of several keys', {}, (locks) => locks.tryAcquire(['a', 'k'])],
    ['"minHold"', {}, (locks) => locks.run(['a', 'k'], () => 1, { minHold: '1s' })],
    ['a stronger mode', { mode: 'shared' }, (locks) => locks.run('k', () => 1)],
    ['fewer permits', { permits: 3 }, (locks) => locks.run('k', () => 1, { permits: 2 })],
  ])('is rejected with %s, and the request keeps its lock until it ends', async (_, ofHandler, call) => {
    const { locks, request, intercept, kept } = await afterHandler(ofHandler);
    await expect(intercept(() => call(locks))).rejects.toMatchObject({
      constructor: LockReentryError,
      key: 'k',
      message: expect.stringContaining('this call cannot borrow it'),
    });
    expect(kept.held).toBe(true);
    await expect(locks.inspect('a')).resolves.toMatchObject({ holders: [] });

    await request.release();
    await expect(locks.inspect('k')).resolves.toMatchObject({ holders: [] });
  });

  test('acquires another key, or the same key of another service', async () => {
    const { locks, intercept } = await afterHandler();
    await expect(intercept(() => locks.acquire('other'))).resolves.toMatchObject({ held: true });
    await expect(intercept(() => withMemory().locks.acquire('k'))).resolves.toMatchObject({ held: true });
  });

  test("acquires the key after the application has released the handler's lock", async () => {
    const { locks, intercept, kept } = await afterHandler({ mode: 'shared' });
    await kept.release();
    await intercept(() => locks.acquire('k').then((lock) => lock.release()));
    await expect(intercept(() => locks.run('k', () => 'ran'))).resolves.toBe('ran');
  });

  test('acquires the key after the request has ended', async () => {
    const { locks, request, intercept } = await afterHandler();
    await request.release();
    await expect(intercept(() => locks.acquire('k'))).resolves.toMatchObject({ held: true });
  });
});
