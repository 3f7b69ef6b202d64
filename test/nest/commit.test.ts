// Tests handlers with `@DistributedLock` that are wrapped by an interceptor that commits a transaction.
import type { ExecutionContext, NestInterceptor } from '@nestjs/common';
import { applyDecorators, Controller, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host';
import { DistributedLock, type DistributedLockOptions, LockInterceptor, LockService } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import { catchError, concatMap, defer, from, lastValueFrom, map, type Observable, of, raceWith } from 'rxjs';
import { retry, take, takeUntil } from 'rxjs';
import { boot, contended, gate, get, log, piping, PLATFORMS, serve, settle, until, withBackend } from './support';

const fail = () => Promise.reject(new Error('failed'));

/**
 * Interceptors that time out a request when `moment` resolves. There are several variants, because some RxJS operators unsubscribe from
 * the handler before they end the request, and others afterwards.
 */
const TIMEOUTS = {
  'an error': (moment: Promise<void>) => piping(raceWith(from(moment.then(fail)))),
  'a fallback value': (moment: Promise<void>) => piping(raceWith(from(moment.then(() => 'fallback')))),
  'an error that is hidden': (moment: Promise<void>) =>
    piping((result) =>
      result.pipe(
        takeUntil(from(moment.then(fail))),
        catchError(() => of('fallback')),
      ),
    ),
};

const EARLY_RESPONSE = /^The lock of Routes.get does not cover its interceptors, because the request succeeded/;

interface Route {
  global?: NestInterceptor[];
  controller?: NestInterceptor[];
  method?: NestInterceptor[];
  options?: DistributedLockOptions;
  body?: () => unknown;
}

describe.each(PLATFORMS)('on %s', (platform) => {
  let locks: LockService;
  /** How each transaction ended. */
  let ends: string[];
  const isHeld = async () => (await locks.inspect('k')).holders.length > 0;
  const isFree = async () => !(await isHeld());

  beforeEach(() => void (ends = []));

  async function commit(work?: () => unknown): Promise<void> {
    await settle().then(work);
    ends.push((await isHeld()) ? 'commit' : 'commit without the lock');
  }

  /** Creates an interceptor that commits after the handler. Like `dataSource.transaction()`, it keeps running after an unsubscription. */
  const transaction = (onCommit?: () => unknown): NestInterceptor => ({
    async intercept(_, next) {
      try {
        const result: unknown = await lastValueFrom(next.handle());
        await commit(onCommit);
        return of(result);
      } catch (error) {
        ends.push(`rollback: ${(error as Error).name}`);
        throw error;
      }
    },
  });

  async function route({ global = [], controller = [], method = [], options, body }: Route) {
    @Controller()
    @UseInterceptors(...controller)
    class Routes {
      @Get()
      @applyDecorators(DistributedLock('k', { waitTimeout: '1m', ...options }), UseInterceptors(...method))
      async get() {
        await body?.();
        return 'ok';
      }
    }
    const { app, url } = await serve(
      { imports: [withBackend().locks], controllers: [Routes] },
      { platform, prepare: (app) => app.useGlobalInterceptors(...global) },
    );
    locks = app.get(LockService);
    return () => get(url);
  }

  describe.each(Object.entries(TIMEOUTS))('a timeout with %s', (_, timeoutAt) => {
    const [outcome, warning] = ['rollback: LockLostError', /^The lock of Routes.get .* so that they roll back/];

    it.each(['global', 'controller'] as const)(`while the method runs causes a ${outcome}: %s`, async (place) => {
      const [started, end] = [gate(), gate()];
      const parts = { global: [] as NestInterceptor[], controller: [transaction()] };
      parts[place].unshift(timeoutAt(started.passed));
      const ask = await route({ ...parts, body: () => (started.open(), end.passed) });
      await ask().answer;
      end.open();
      await until(async () => ends.length > 0 && (await isFree()));
      expect([ends, log.warnings]).toEqual([[outcome], [expect.stringMatching(warning)]]);
    });

    it.each(['controller', 'method'] as const)('during the commit keeps the lock, but responds: %s', async (place) => {
      const [committing, end] = [gate(), gate()];
      const inner = transaction(() => (committing.open(), end.passed));
      const ask = await route({ global: [timeoutAt(committing.passed)], [place]: [inner] });
      expect((await ask().answer).text).not.toBe('ok');
      await settle();
      end.open();
      await until(async () => ends.length > 0 && (await isFree()));
      expect([ends, log.warnings]).toEqual([['commit'], []]);
    });
  });

  describe('an interceptor that does not finish', () => {
    const STUCK = expect.stringMatching(/^An interceptor of Routes.get .* after a timeout .* lock "k" .* "maxHold"/);

    beforeEach(() =>
      jest.useFakeTimers({
        doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'hrtime', 'Date'],
      }),
    );
    afterEach(() => jest.useRealTimers());

    /** Sends a request that times out during its commit. Returns a function that finishes the commit. */
    async function timeOutDuringCommit(timeoutAt: (typeof TIMEOUTS)['an error']): Promise<() => Promise<unknown>> {
      const committing = gate();
      const end = gate();
      const stuck = transaction(() => {
        committing.open();
        return end.passed;
      });
      const ask = await route({ controller: [timeoutAt(committing.passed), stuck] });
      await ask().answer;
      return () => {
        end.open();
        return until(isFree);
      };
    }

    it.each(Object.entries(TIMEOUTS))(
      'after a timeout with %s keeps the lock, with a warning',
      async (_, timeoutAt) => {
        const finish = await timeOutDuringCommit(timeoutAt);
        jest.advanceTimersByTime(10_000);
        await finish();
        expect(log.warnings).toEqual([STUCK]);
        expect(ends).toEqual(['commit']);
      },
    );

    it('causes no warning if it is only slightly late', async () => {
      const finish = await timeOutDuringCommit(TIMEOUTS['an error']);
      await finish();
      jest.advanceTimersByTime(10_000);
      expect(log.warnings).toEqual([]);
    });
  });

  /** Creates an interceptor that responds at once, and lets the handler continue. Records in `ends` how the handler ended. */
  const respondingFirst = (respond: (context: ExecutionContext) => unknown): NestInterceptor => ({
    intercept(context, next) {
      next
        .handle()
        .subscribe({ next: (value: string) => ends.push(value), error: ({ name }: Error) => ends.push(name) });
      return of(respond(context));
    },
  });

  /** Sends three requests before the method of the first has returned. Returns how often the method ran. */
  async function deliverThrice(parts: Route): Promise<number> {
    const end = gate();
    const body = jest.fn(() => end.passed);
    const ask = await route({ ...parts, options: { once: '1h' }, body });
    for (let i = 0; i < 3; i++) await ask().answer;
    end.open();
    await until(async () => ends.length === 3 && (await isFree()));
    return body.mock.calls.length;
  }

  describe.each(['global', 'controller', 'method'] as const)('a %s interceptor that responds first', (place) => {
    it.each([
      ['a value', () => 'accepted'],
      ['a promise', async () => 'accepted'],
    ])('with %s receives the result, and once is recorded', async (_, respond) => {
      expect(await deliverThrice({ [place]: [respondingFirst(respond)] })).toBe(1);
      expect([ends, log.warnings]).toEqual([['ok', undefined, undefined], [expect.stringMatching(EARLY_RESPONSE)]]);
    });

    const setStatus = (context: ExecutionContext): unknown =>
      void context.switchToHttp().getResponse<{ status(code: number): void }>().status(504);

    it.each([
      ['an error status', setStatus],
      ['a promise that rejects', fail],
    ])('with %s receives a LockLostError, and once is not recorded', async (_, respond) => {
      expect(await deliverThrice({ [place]: [respondingFirst(respond)] })).toBe(3);
      expect(ends).toEqual(Array(3).fill('LockLostError'));
    });
  });

  it("with scope: 'request', the method does not start after an interceptor has responded", async () => {
    const [responded, body] = [gate(), jest.fn()];
    const delay: NestInterceptor = { intercept: (_, next) => responded.passed.then(() => next.handle()) };
    const ask = await route({
      controller: [respondingFirst(() => 'accepted'), delay],
      options: { scope: 'request' },
      body,
    });
    await ask().answer;
    responded.open();
    await until(() => ends.length > 0);
    expect([ends, body.mock.calls]).toEqual([['LockLostError'], []]);
  });

  it('a timeout in the retry of a failed commit causes a rollback', async () => {
    const [retried, end] = [gate(), gate()];
    let attempts = 0;
    const ask = await route({
      controller: [TIMEOUTS['an error'](retried.passed), piping(retry(1)), transaction(() => attempts === 1 && fail())],
      body: () => ++attempts === 2 && (retried.open(), end.passed),
    });
    await ask().answer;
    end.open();
    await until(async () => ends.length === 2 && (await isFree()));
    expect(ends).toEqual(['rollback: Error', 'rollback: LockLostError']);
  });

  it("a late result is passed on with scope: 'method'", async () => {
    const [started, end] = [gate(), gate()];
    const ask = await route({
      global: [TIMEOUTS['an error'](started.passed)],
      controller: [transaction()],
      options: { scope: 'method' },
      body: () => (started.open(), end.passed),
    });
    await ask().answer;
    end.open();
    await until(() => ends.length > 0);
    expect([ends, log.warnings]).toEqual([['commit without the lock'], []]);
  });

  const inMap = piping(map((result) => commit().then(() => result)));
  const promising: NestInterceptor = {
    intercept: (_, next) => of(lastValueFrom(next.handle()).then((result: unknown) => commit().then(() => result))),
  };

  it.each<[string, Route]>([
    ['concatMap', { controller: [piping(concatMap((result) => commit().then(() => result)))] }],
    ['map', { controller: [inMap] }],
    ['a global map', { global: [inMap] }],
    ['map, whose promise an outer interceptor discards', { global: [piping(map(() => 'ok'))], controller: [inMap] }],
    ['a promise that is emitted before the method runs', { global: [promising] }],
    ['a transaction inside take(1)', { global: [piping(take(1))], controller: [transaction()] }],
  ])('the lock covers a commit in %s', async (_, parts) => {
    const ask = await route(parts);
    expect([(await ask().answer).text, ends, await isHeld()]).toEqual(['ok', ['commit'], false]);
  });

  it('a thenable that is not a promise is started only once', async () => {
    const then = jest.fn((resolve: (value: string) => void) => resolve('ok'));
    const ask = await route({ controller: [piping(map(() => ({ then })))] });
    expect([(await ask().answer).text, then.mock.calls.length]).toEqual(['ok', 1]);
  });

  describe.each(['handler', 'request'] as const)('once, with scope: %p', (scope) => {
    const options = { scope, once: '1d' } as const;
    const failsOnce = () => jest.fn().mockImplementationOnce(fail);
    const hideError = piping(catchError(() => of('hidden')));
    const setStatus: NestInterceptor = {
      intercept: (context, next) =>
        next.handle().pipe(
          catchError(() => {
            context.switchToHttp().getResponse<{ status(code: number): void }>().status(500);
            return of('failed');
          }),
        ),
    };

    it.each<[string, () => Route]>([
      ['the commit fails', () => ({ controller: [transaction(failsOnce())] })],
      ['a global commit fails', () => ({ global: [transaction(failsOnce())] })],
      ['a promise value rejects', () => ({ controller: [piping(map(failsOnce()))] })],
      ['an outer interceptor hides the failure', () => ({ global: [hideError], method: [transaction(failsOnce())] })],
      ['the failure becomes a status code', () => ({ controller: [setStatus, transaction(failsOnce())] })],
      ['an interceptor retries', () => ({ controller: [piping(retry(1)), transaction(failsOnce())] })],
    ])('is not recorded if %s', async (_, parts) => {
      const body = jest.fn();
      const ask = await route({ ...parts(), options, body });
      for (let i = 0; i < 3; i++) await ask().answer;
      expect([body.mock.calls.length, await isHeld()]).toEqual([2, false]);
    });

    it('is not recorded after a timeout inside the transaction', async () => {
      const [started, end] = [gate(), gate()];
      let requests = 0;
      const timeout = piping((result) =>
        defer(() => (requests++ > 0 ? result : result.pipe(raceWith(from(started.passed.then(fail)))))),
      );
      const body = jest.fn(() => (started.open(), end.passed));
      const ask = await route({ controller: [transaction(), timeout], options, body });
      expect((await ask().answer).status).toBe(500);
      end.open();
      for (let i = 0; i < 2; i++) await ask().answer;
      expect(body).toHaveBeenCalledTimes(2);
      expect(log.warnings).toEqual([expect.stringContaining('has not recorded "once"')]);
    });

    it('is recorded before a waiting duplicate gets the lock', async () => {
      const [committing, end, body] = [gate(), gate(), jest.fn()];
      const ask = await route({ controller: [transaction(() => (committing.open(), end.passed))], options, body });
      const first = ask().answer;
      await committing.passed;
      const isWaiting = contended('nestlock:k');
      const second = ask().answer;
      await isWaiting;
      end.open();
      await Promise.all([first, second]);
      expect(body).toHaveBeenCalledTimes(1);
    });

    it('is recorded if the shutdown begins during the commit', async () => {
      const [committing, end] = [gate(), gate()];
      const ask = await route({ controller: [transaction(() => (committing.open(), end.passed))], options });
      const { answer } = ask();
      await committing.passed;
      // Mocks `inspect()`, which the helper `commit()` calls, because the real method rejects during the shutdown.
      jest.spyOn(locks, 'inspect').mockResolvedValue({ holders: [], waiters: 0 });
      const remember = jest.spyOn(TestLockBackend.prototype, 'remember');
      const closing = locks.close();
      end.open();
      await closing;
      expect([(await answer).text, remember.mock.calls.length]).toEqual(['ok', 1]);
      remember.mockRestore();
    });
  });

  describe('requests that time out while they wait', () => {
    async function timeOutBehind(parts: (block: () => Promise<void>) => Route): Promise<void> {
      const [blocked, end] = [gate(), gate()];
      const ask = await route({ ...parts(() => (blocked.open(), end.passed)), options: { waitTimeout: 50 } });
      const holder = ask().answer;
      await blocked.passed;
      await sleep(500);
      for (const { answer } of [ask(), ask()]) expect((await answer).status).toBe(423);
      end.open();
      await holder;
    }

    it("behind the holder's interceptors cause one warning about the connection pool", async () => {
      await timeOutBehind((block) => ({ global: [piping(concatMap(block))], controller: [transaction()] }));
      expect(log.warnings).toEqual([expect.stringMatching(/^The lock of Routes.get .* a pool .* scope: 'request'/)]);
    });

    it("behind the holder's method cause no warning", async () => {
      await timeOutBehind((body) => ({ controller: [transaction()], body }));
      expect(log.warnings).toEqual([]);
    });
  });

  describe("with scope: 'request', a client that disconnects", () => {
    const options = { scope: 'request' } as const;

    it('before the method releases the lock, although an interceptor has not finished', async () => {
      const [reading, end, body] = [gate(), gate(), jest.fn()];
      const upload: NestInterceptor = {
        intercept: (_, next) => (reading.open(), end.passed.then(() => next.handle())),
      };
      const client = (await route({ controller: [transaction(), upload], options, body }))();
      await reading.passed;
      client.cut();
      await until(isFree);
      end.open();
      await until(async () => ends.length > 0 && (await isFree()));
      expect([body.mock.calls, ends, log.errors]).toEqual([[], ['rollback: LockLostError'], []]);
    });

    it('during the method does not prevent the commit', async () => {
      const [started, end, closed] = [gate(), gate(), gate()];
      const watch: NestInterceptor = {
        intercept(context, next) {
          context.switchToHttp().getRequest<{ socket: NodeJS.EventEmitter }>().socket.once('close', closed.open);
          return next.handle();
        },
      };
      const client = (
        await route({ controller: [watch, transaction()], options, body: () => (started.open(), end.passed) })
      )();
      await started.passed;
      client.cut();
      await closed.passed.then(settle);
      end.open();
      await until(async () => ends.length > 0 && (await isFree()));
      expect(ends).toEqual(['commit']);
    });
  });
});

it('a commit keeps the lock if the transport unsubscribes, as it does when an RPC client disconnects', async () => {
  @Injectable()
  class Handlers {
    @DistributedLock('k')
    async handle() {}
  }
  const app = await boot({ imports: [withBackend().locks], providers: [Handlers] });
  const [handlers, locks, committing, end] = [app.get(Handlers), app.get(LockService), gate(), gate()];
  const context = new ExecutionContextHost([], Handlers, handlers.handle);
  context.setType('rpc');
  const transaction = piping(concatMap(() => (committing.open(), end.passed)));
  const chain = [new LockInterceptor(), transaction, new LockInterceptor()].reduceRight(
    (inner, interceptor) => defer(() => interceptor.intercept(context, { handle: () => inner }) as Observable<unknown>),
    defer((): Promise<unknown> => handlers.handle()),
  );
  const subscription = chain.subscribe();
  await committing.passed;
  subscription.unsubscribe();
  await settle();
  expect((await locks.inspect('k')).holders).toHaveLength(1);
  end.open();
  await until(async () => (await locks.inspect('k')).holders.length === 0);
});
