// A locked route has returned, and its interceptor still commits. Tests that nothing which the method has left behind
// shares the lock during that commit, and that errors and traces name their real cause.
import { type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import { tracingChannel } from 'node:diagnostics_channel';
import { concatMap, lastValueFrom, of, retry, tap } from 'rxjs';
import { type Decorator, serveRoute } from './route-support';
import { contended, errorOf, gate, get, piping, settle, until } from './support';

const committing = (commit: () => unknown): NestInterceptor =>
  piping(
    concatMap(async (result) => {
      await commit();
      return result;
    }),
  );

/** Serves a route with these locks, from the top down, and these interceptors, outermost first. */
async function start(locks: Decorator[], interceptors: NestInterceptor[], handle: () => unknown = () => undefined) {
  const served = await serveRoute('express', { decorators: [UseInterceptors(...interceptors), ...locks], handle });
  const status = async (): Promise<number> => (await get(served.url).answer).status;
  const holders = async (): Promise<number> => (await served.locks.inspect('k')).holders.length;
  return { ...served, status, holders };
}

afterEach(() => jest.restoreAllMocks());

it('a reentrant call from a timer of the method waits for the commit', async () => {
  const order: string[] = [];
  const commitBegan = gate();
  let later: Promise<unknown> | undefined;

  const commit = async (): Promise<void> => {
    commitBegan.open();
    await settle();
    order.push('commit');
  };
  const { locks, status } = await start([DistributedLock('k')], [committing(commit)], () => {
    later = commitBegan.passed.then(() => locks.run('k', () => order.push('later call'), { reentrant: true }));
  });

  expect(await status()).toBe(200);
  await later;
  expect(order).toEqual(['commit', 'later call']);
});

it('the commit waits for a reentrant call that outlasts the method', async () => {
  const order: string[] = [];
  const write = async (): Promise<void> => {
    await settle();
    order.push('write');
  };
  const { locks, status } = await start([DistributedLock('k')], [committing(() => order.push('commit'))], () => {
    void locks.run('k', write, { reentrant: true });
  });

  expect(await status()).toBe(200);
  expect(order).toEqual(['write', 'commit']);
});

it('an interceptor may lock the key around a reentrant handler', async () => {
  const handle = jest.fn();
  const locking: NestInterceptor = {
    intercept: async (_, next) => of(await locks.run('k', () => lastValueFrom(next.handle()))),
  };
  const { locks, status } = await start([DistributedLock('k', { reentrant: true })], [locking], handle);

  expect(await status()).toBe(200);
  expect(handle).toHaveBeenCalledTimes(1);
});

it('a handler with two locks that awaits its outer key gets a LockReentryError', async () => {
  const { locks, url } = await start([DistributedLock('outer'), DistributedLock('k')], [], async () => {
    const error = await errorOf(locks.run('outer', () => undefined));
    return error.name;
  });

  expect((await get(url).answer).text).toBe('LockReentryError');
});

it("release() in a method with scope: 'request' releases the lock at once", async () => {
  const { locks, url, holders } = await start([DistributedLock('k', { scope: 'request' })], [], async () => {
    await locks.current()!.release();
    return `${await holders()} holders`;
  });

  expect((await get(url).answer).text).toBe('0 holders');
});

it('the trace of a failed commit reports no lost lock', async () => {
  const errors: string[] = [];
  const ignore = (): void => undefined;
  const error = (event: object): void => void errors.push((event as { error: Error }).error.name);
  const listeners = { start: ignore, end: ignore, asyncStart: ignore, asyncEnd: jest.fn(), error };
  const { status } = await start([DistributedLock('k')], [committing(() => Promise.reject(new Error('40001')))]);

  tracingChannel('nestlock:hold').subscribe(listeners);
  try {
    expect(await status()).toBe(500);
    await until(() => listeners.asyncEnd.mock.calls.length > 0);
  } finally {
    tracingChannel('nestlock:hold').unsubscribe(listeners);
  }
  expect(errors).not.toContain('LockLostError');
});

it('a failed record of "once" fails the request, although a call of an interceptor is still running', async () => {
  const audited = gate();
  const audit = piping(tap(() => void locks.run('k', () => audited.passed)));
  const { backend, locks, status } = await start([DistributedLock('k', { once: '1h' })], [audit]);
  jest.spyOn(backend, 'remember').mockRejectedValue(new Error('refused'));

  expect(await status()).toBe(500);
  audited.open();
});

it('a retry acquires a new lock if the lock was lost during a failed commit', async () => {
  const firstCommit = Promise.withResolvers<void>();
  const commit = jest.fn().mockReturnValueOnce(firstCommit.promise);
  const { clock, status } = await start(
    [DistributedLock('k', { maxHold: 100 })],
    [piping(retry(3)), committing(commit)],
  );

  const answer = status();
  await until(() => commit.mock.calls.length > 0);
  await clock.advance(150);
  firstCommit.reject(new Error('40001'));

  expect(await answer).toBe(200);
});

it('a duplicate that has waited for "once" keeps its lock during its own commit', async () => {
  const seen: number[] = [];
  const commit = async (): Promise<unknown> => seen.push(await holders());
  const duplicateWaits = contended('nestlock:k');
  const { status, holders } = await start(
    [DistributedLock('k', { once: '1h' })],
    [committing(commit)],
    () => duplicateWaits,
  );

  expect(await Promise.all([status(), status()])).toEqual([200, 200]);
  expect(seen).toEqual([1, 1]);
});
