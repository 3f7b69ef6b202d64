// Since Nest 12.6, an interceptor can emit, complete or fail before the call of `subscribe` has returned.
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Controller,
  Get,
  GoneException,
  type INestApplication,
  type NestInterceptor,
  UseInterceptors,
} from '@nestjs/common';
import { DistributedLock, LockService } from 'nestlock';
import { BehaviorSubject, config, firstValueFrom, type Observable, of, range, startWith, take, tap } from 'rxjs';
import { lastValueFrom, throwError } from 'rxjs';
import { get, log, piping, serve, settle, until, withBackend } from './support';

const TAKE_FIRST = {
  firstValueFrom: { intercept: async (_, next) => of(await firstValueFrom(next.handle())) },
  'take(1)': piping(take(1)),
} satisfies Record<string, NestInterceptor>;

const replaying = (values: Observable<unknown>): NestInterceptor => ({ intercept: () => values });

afterEach(() => {
  config.onUnhandledError = null;
});

describe.each([undefined, 'method', 'request'] as const)('with scope: %p', (scope) => {
  /** Calls a locked route. Asserts that the lock is free afterwards, and that no error was uncaught or logged. */
  async function callRoute(...interceptors: NestInterceptor[]) {
    const onUnhandledError = jest.fn();
    config.onUnhandledError = onUnhandledError;
    let hasRun = false;

    @Controller()
    @UseInterceptors(...interceptors)
    class Quotes {
      @Get()
      @DistributedLock('quote', { scope })
      async quote() {
        hasRun = true;
        return 'fresh';
      }
    }
    const { app, url } = await serve({ imports: [withBackend().locks], controllers: [Quotes] });
    const { status, text } = await get(url).answer;
    await settle();
    await sleep(0); // RxJS reports an unhandled error from a timer

    expect(onUnhandledError).not.toHaveBeenCalled();
    expect(await app.get(LockService).inspect('quote')).toMatchObject({ holders: [] });
    expect([log.errors, log.warnings]).toEqual([[], []]);
    return { status, text, hasRun };
  }

  describe.each(Object.entries(TAKE_FIRST))('an outer interceptor with %s', (_, takeFirst) => {
    it('receives the first of several values, and stops their source', async () => {
      const onValue = jest.fn();
      const { text } = await callRoute(takeFirst, replaying(range(1, 5).pipe(tap(onValue))));
      expect(text).toBe('1');
      expect(onValue).toHaveBeenCalledTimes(1);
    });

    it('unsubscribes from a source that never completes', async () => {
      const cache = new BehaviorSubject('cached');
      const { text } = await callRoute(takeFirst, replaying(cache));
      expect([text, cache.observed]).toEqual(['cached', false]);
    });

    it('does not start the method after a cached value', async () => {
      const result = await callRoute(takeFirst, piping(startWith('cached')));
      expect(result).toMatchObject({ text: 'cached', hasRun: false });
    });
  });

  it('the last of several values is the response', async () => {
    expect(await callRoute(replaying(of('older', 'newest')))).toMatchObject({ text: 'newest' });
  });

  it('an immediate error is the response', async () => {
    const failing = replaying(throwError(() => new GoneException()));
    expect(await callRoute(failing)).toMatchObject({ status: 410 });
  });
});

const accepting: NestInterceptor = {
  intercept(_, next) {
    next.handle().subscribe({ error: () => undefined });
    return of('accepted');
  },
};
const acceptingLater: NestInterceptor = { intercept: async (...args) => accepting.intercept(...args) };
const takeLast: NestInterceptor = { intercept: async (_, next) => of(await lastValueFrom(next.handle())) };

it.each([
  ['at once, behind firstValueFrom', accepting, TAKE_FIRST.firstValueFrom],
  ['at once, behind take(1)', accepting, TAKE_FIRST['take(1)']],
  ['asynchronously, behind lastValueFrom', acceptingLater, takeLast],
])('the method runs if an interceptor accepts the request %s', async (_, inner, outer) => {
  let hasRun = false;

  @Controller()
  @UseInterceptors(inner)
  class Reports {
    @Get()
    @DistributedLock('report', { scope: 'method', waitTimeout: '1m' })
    async create() {
      hasRun = true;
    }
  }
  const prepare = (app: INestApplication) => app.useGlobalInterceptors(outer);
  const { app, url } = await serve({ imports: [withBackend().locks], controllers: [Reports] }, { prepare });
  const lock = await app.get(LockService).acquire('report');

  const { text } = await get(url).answer;
  expect([text, hasRun]).toEqual(['accepted', false]);

  await lock.release();
  await until(() => hasRun);
});
