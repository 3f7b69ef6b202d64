import type { NestInterceptor } from '@nestjs/common';
import { applyDecorators, Controller, Get, Injectable, Param, Sse, UseInterceptors } from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { DistributedLock, type DistributedLockOptions, LockModule, LockReentryError, LockService } from 'nestlock';
import type { Lock, LockBackend } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { AsyncResource } from 'node:async_hooks';
import { catchError, concatMap, defer, from, lastValueFrom, map, mergeWith, NEVER, Observable } from 'rxjs';
import { of, raceWith, retry, startWith } from 'rxjs';
import {
  boot,
  errorOf,
  gate,
  get,
  log,
  piping,
  PLATFORMS,
  serve,
  settle,
  thrownBy,
  until,
  withBackend,
} from './support';

@Injectable()
class Service {
  @DistributedLock('k', { waitTimeout: '1m' })
  async work(body: () => unknown = settle) {
    await body();
  }
}

/** Runs `then` after the handler, as an interceptor that commits a transaction does. */
const after = (then: () => unknown): NestInterceptor => ({
  async intercept(_, next) {
    const value: unknown = await lastValueFrom(next.handle());
    await then();
    return of(value);
  },
});

const fail = () => Promise.reject(new Error('failed'));

/** Creates an interceptor that fails the request when `moment` resolves, like RxJS' `timeout()`. Retries do not time out. */
function timeoutAt(moment: Promise<unknown>): NestInterceptor {
  let attempts = 0;
  return piping((result) => defer(() => (attempts++ > 0 ? result : result.pipe(raceWith(from(moment.then(fail)))))));
}

/** Wraps a method without copying its metadata. */
const Wrapped: MethodDecorator = (_, __, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as (...args: unknown[]) => unknown;
  descriptor.value = function (this: unknown, ...args: unknown[]) {
    return method.apply(this, args);
  };
};

const DEPLOYMENTS = ['above', 'below', 'controller', 'APP_INTERCEPTOR', 'useGlobalInterceptors'] as const;

interface Route {
  around?: NestInterceptor[];
  place?: (typeof DEPLOYMENTS)[number];
  options?: DistributedLockOptions;
  /** Decorators to apply directly above `@DistributedLock`. */
  above?: MethodDecorator[];
  returns?: 'a promise' | 'an Observable' | 'a promise of an Observable';
  globalInterceptor?: boolean;
  backend?: LockBackend;
  pipe?: () => unknown;
  body?: () => unknown;
}

describe.each(PLATFORMS)('on %s', (platform) => {
  let backend: TestLockBackend;
  let locks: LockService;
  let service: Service;
  const isHeld = async (key = 'k') => (await locks.inspect(key)).holders.length > 0;
  const isFree = async () => !(await isHeld());
  const waits = () => until(() => backend.asked('k').some((claim) => claim.wait));

  async function route({ around = [], place = 'above', options, above = [], returns, pipe, body, ...module }: Route) {
    const at = (wanted: string) => (place === wanted ? around : []);
    const declared = returns === 'an Observable' ? 'observable' : 'promise';
    const lock = DistributedLock('k', { waitTimeout: '1m', returns: declared, ...options }) as MethodDecorator;
    const work = async () => (await body?.(), 'ok');
    @Controller()
    @UseInterceptors(...at('controller'))
    class Routes {
      @Get(':id')
      @applyDecorators(UseInterceptors(...at('below')), lock, ...above, UseInterceptors(...at('above')))
      get(@Param('id', { transform: async () => pipe?.() }) _id: unknown): unknown {
        if (returns === 'an Observable') return defer(work);
        return returns === 'a promise of an Observable' ? Promise.resolve(defer(work)) : work();
      }
    }
    const setup = withBackend(module);
    const globals = at('APP_INTERCEPTOR').map((useValue) => ({ provide: APP_INTERCEPTOR, useValue }));
    const { app, url } = await serve(
      { imports: [setup.locks], controllers: [Routes], providers: [Service, ...globals] },
      { platform, prepare: (app) => app.useGlobalInterceptors(...at('useGlobalInterceptors')) },
    );
    [backend, locks, service] = [setup.backend, app.get(LockService), app.get(Service)];
    return () => get(`${url}/1`);
  }

  /** Sends one request. Returns whether the lock was held in the pipe, in an interceptor after the handler, and after the response. */
  async function heldWhen(parts: Route): Promise<boolean[]> {
    const seen: boolean[] = [];
    const note = async () => seen.push(await settle().then(() => isHeld()));
    const ask = await route({ around: [after(note)], pipe: note, ...parts });
    expect((await ask().answer).text).toBe('ok');
    expect(backend.acquired('k')).toHaveLength(1);
    return [...seen, await isHeld()];
  }

  describe.each(DEPLOYMENTS)('with an interceptor %s', (place) => {
    it('a handler holds its lock until the interceptor has finished', async () => {
      expect(await heldWhen({ place })).toEqual([false, true, false]);
      expect(log.warnings).toEqual([]);
    });

    it("scope: 'request' also holds the lock before the interceptor and the pipes", async () => {
      expect(await heldWhen({ place, options: { scope: 'request' } })).toEqual([true, true, false]);
      let held: unknown;
      const before: NestInterceptor = { intercept: async (_, next) => ((held = await isHeld()), next.handle()) };
      await (
        await route({ place, options: { scope: 'request' }, around: [before] })
      )().answer;
      expect(held).toBe(true);
    });

    it('a retry borrows the lock', async () => {
      let attempts = 0;
      const ask = await route({ place, around: [piping(retry(2))], body: () => ++attempts < 3 && fail() });
      expect((await ask().answer).text).toBe('ok');
      expect([backend.acquired('k').length, await isHeld()]).toEqual([1, false]);
    });

    it('calls in RxJS operators borrow the lock, also after an error', async () => {
      const work = () => service.work().then(() => 'called');
      for (const parts of [{ around: [piping(concatMap(work))] }, { around: [piping(catchError(work))], body: fail }]) {
        const ask = await route({ place, ...parts });
        expect([(await ask().answer).text, backend.acquired('k').length]).toEqual(['called', 1]);
      }
    });

    it('a timeout ends the wait for the lock, and the handler never runs', async () => {
      const [timeout, body] = [gate(), jest.fn()];
      const ask = await route({ place, around: [timeoutAt(timeout.passed)], body });
      await backend.holdElsewhere('k');
      const { answer } = ask();
      await waits();
      timeout.open();
      expect((await answer).status).toBe(500);
      await until(() => backend.asked('k').at(-1)!.signal.aborted);
      expect(body).not.toHaveBeenCalled();
    });
  });

  it("scope: 'method' releases the lock with the method", async () => {
    expect(await heldWhen({ options: { scope: 'method' } })).toEqual([false, false, false]);
  });

  it.each(['above', 'below', 'controller'] as const)(
    'globalInterceptor: false still covers an interceptor %s',
    async (place) => {
      const parts = { place, globalInterceptor: false };
      expect(await heldWhen(parts)).toEqual([false, true, false]);
      expect(await heldWhen({ ...parts, options: { scope: 'request' } })).toEqual([true, true, false]);
      expect(log.warnings).toEqual([]);
    },
  );

  it.each(['APP_INTERCEPTOR', 'useGlobalInterceptors'] as const)(
    'globalInterceptor: false warns at boot that it does not cover %s',
    async (place) => {
      expect(await heldWhen({ place, globalInterceptor: false })).toEqual([false, false, false]);
      expect(log.warnings).toEqual([expect.stringContaining('Routes.get do not cover the global interceptors')]);
    },
  );

  it.each([true, false])('a decorator that drops metadata changes nothing; globalInterceptor: %p', async (isGlobal) => {
    expect(await heldWhen({ above: [Wrapped], globalInterceptor: isGlobal })).toEqual([false, true, false]);
  });

  it('an interceptor that calls the handler from another async context is covered', async () => {
    const elsewhere = new AsyncResource('queue');
    const queued: NestInterceptor = { intercept: (_, next) => elsewhere.runInAsyncScope(() => next.handle()) };
    let held: unknown;
    const ask = await route({ around: [after(async () => (held = await settle().then(() => isHeld()))), queued] });
    expect([(await ask().answer).text, held, await isHeld()]).toEqual(['ok', true, false]);
  });

  it('a handler with two locks holds both', async () => {
    const held: boolean[] = [];
    const note = async () => held.push(await isHeld('j'), await isHeld());
    const ask = await route({ above: [DistributedLock('j') as MethodDecorator], around: [after(note)] });
    await ask().answer;
    await note();
    expect(held).toEqual([true, true, false, false]);
  });

  describe.each(['an Observable', 'a promise of an Observable'] as const)('a handler that returns %s', (returns) => {
    it('holds its lock until the interceptor has finished', async () => {
      expect(await heldWhen({ returns })).toEqual([false, true, false]);
    });

    it.each(['above', 'APP_INTERCEPTOR'] as const)('lends its lock to an operator %s', async (place) => {
      const ask = await route({
        returns,
        place,
        around: [piping(concatMap(() => service.work().then(() => 'called')))],
      });
      expect([(await ask().answer).text, backend.acquired('k').length]).toEqual(['called', 1]);
    });
  });

  it('a handler keeps waiting if its own interceptor answers early', async () => {
    const [accepted, body] = [gate(), jest.fn()];
    const ask = await route({ around: [piping(raceWith(from(accepted.passed).pipe(map(() => 'accepted'))))], body });
    const release = await backend.holdElsewhere('k');
    const { answer } = ask();
    await waits();
    accepted.open();
    expect((await answer).text).toBe('accepted');
    await release();
    await until(async () => body.mock.calls.length === 1 && (await isFree()));
  });

  it('an attempt that a global interceptor has given up stops waiting', async () => {
    const [timeout, body] = [gate(), jest.fn()];
    const ask = await route({ place: 'APP_INTERCEPTOR', around: [piping(retry(1)), timeoutAt(timeout.passed)], body });
    const release = await backend.holdElsewhere('k');
    const { answer } = ask();
    await waits();
    timeout.open();
    await settle();
    await release();
    expect([(await answer).text, body.mock.calls.length]).toEqual(['ok', 1]);
  });

  const CANNOT_BORROW: [string, DistributedLockOptions, () => Promise<unknown>][] = [
    ['acquire()', {}, () => locks.acquire('k', { waitTimeout: 0 })],
    ['tryAcquire()', {}, () => locks.tryAcquire('k')],
    ['a call with minHold', {}, () => locks.run('k', settle, { minHold: 1 })],
    ['an exclusive call', { mode: 'shared' }, () => service.work()],
    ['a call with permits', { mode: 'shared' }, () => locks.run('k', settle, { permits: 3 })],
  ];

  describe.each(CANNOT_BORROW)('%s cannot borrow a lock with the options %p', (_, options, call) => {
    it.each([
      ['an interceptor', 'handler'],
      ['an interceptor', 'request'],
      ['a pipe', 'request'],
    ] as const)('in %s with scope: %p, and the request keeps the lock', async (caller, scope) => {
      const seen: unknown[] = [];
      const attempt = async () => seen.push(await errorOf(call()), await isHeld());
      const parts = caller === 'a pipe' ? { pipe: attempt } : { around: [after(attempt)] };
      const ask = await route({ options: { ...options, scope }, ...parts });

      expect((await ask().answer).text).toBe('ok');
      expect(seen).toEqual([expect.any(LockReentryError), true]);
      expect((seen[0] as Error).message).toContain('this call cannot borrow it');
      expect([backend.asked('k').length, await isHeld()]).toEqual([1, false]);
      expect(log.warnings).toEqual([]);
    });
  });

  it('acquire() in a pipe gets the lock before the handler has asked for it', async () => {
    const ask = await route({ pipe: async () => (await locks.acquire('k')).release() });
    expect([(await ask().answer).text, backend.acquired('k').length]).toEqual(['ok', 2]);
  });

  it("acquire() in an interceptor gets the handler's lock after its release()", async () => {
    let kept!: Lock;
    const reacquire = async () => {
      await kept.release();
      const lock = await locks.acquire('k');
      await lock.release();
    };
    const ask = await route({ around: [after(reacquire)], body: () => (kept = locks.current()!) });
    expect([(await ask().answer).text, backend.acquired('k').length]).toEqual(['ok', 2]);
  });

  it('acquire() in a background task of the handler waits for the interceptors', async () => {
    const committing = gate();
    let task!: Promise<void>;
    const body = () => {
      task = committing.passed.then(async () => (await locks.acquire('k', { waitTimeout: '1m' })).release());
    };
    const commit = async () => {
      committing.open();
      await settle();
    };
    const ask = await route({ around: [after(commit)], body });

    expect((await ask().answer).text).toBe('ok');
    await expect(task).resolves.toBeUndefined();
  });

  it('a call in an interceptor borrows one key and acquires another', async () => {
    const held: unknown[] = [];
    const call = async () => {
      held.push(await locks.run(['j', 'k'], ({ keys }) => keys));
      held.push(await isHeld('j'), await isHeld());
    };
    await (
      await route({ around: [after(call)] })
    )().answer;
    expect(held).toEqual([['j', 'k'], false, true]);
  });

  it('a retry after a loss acquires the lock again', async () => {
    let attempts = 0;
    const ask = await route({ around: [piping(retry(1))], body: () => attempts++ === 0 && backend.lose('k') });
    expect([(await ask().answer).text, backend.acquired('k').length]).toEqual(['ok', 2]);
  });

  describe.each(['handler', 'request'] as const)('with scope: %p', (scope) => {
    const options = { scope };

    it('a timeout does not release the lock while the method runs', async () => {
      const [started, end] = [gate(), gate()];
      const ask = await route({
        options,
        around: [timeoutAt(started.passed)],
        body: () => (started.open(), end.passed),
      });
      expect((await ask().answer).status).toBe(500);
      await settle();
      expect(await isHeld()).toBe(true);
      end.open();
      await until(isFree);
    });

    it('a retry after a timeout waits for the first attempt', async () => {
      const order: string[] = [];
      const [started, retried] = [gate(), gate()];
      const pipe = () => order.length > 0 && void settle().then(retried.open);
      const body = async () => {
        order.push('begin');
        started.open();
        await retried.passed;
        order.push('end');
      };
      const ask = await route({ options, around: [piping(retry(1)), timeoutAt(started.passed)], pipe, body });
      expect((await ask().answer).text).toBe('ok');
      expect([order, backend.acquired('k').length]).toEqual([['begin', 'end', 'begin', 'end'], 1]);
    });

    it('concurrent calls in an interceptor borrow the lock one at a time, and it lasts until the commit', async () => {
      const order: unknown[] = [];
      const work = () => service.work(() => (order.push('begin'), settle().then(() => order.push('end'))));
      const commit = after(async () => order.push(await isHeld()));
      const ask = await route({ options, around: [commit, after(() => Promise.all([work(), work()]))] });
      expect((await ask().answer).text).toBe('ok');
      expect([order, backend.acquired('k').length]).toEqual([['begin', 'end', 'begin', 'end', true], 1]);
    });

    it('work that the handler has started without awaiting it runs after the commit', async () => {
      const order: string[] = [];
      const later = () => void service.work(() => order.push('later'));
      const commit = () => settle().then(() => order.push('commit'));
      const ask = await route({ options, around: [after(commit)], body: () => (later(), void setImmediate(later)) });
      await ask().answer;
      await until(() => order.length === 3);
      expect(order).toEqual(['commit', 'later', 'later']);
    });

    it('a loss in the method prevents the commit, and a loss after the method fails the request', async () => {
      const commit = jest.fn();
      const early = await route({ options, around: [after(commit)], body: () => backend.lose('k') });
      expect([(await early().answer).status, commit.mock.calls]).toEqual([500, []]);
      const late = await route({ options, around: [after(() => backend.lose('k'))] });
      expect((await late().answer).status).toBe(500);
      expect(log.errors.filter((text) => text.includes('no longer held'))).toHaveLength(2);
    });

    it('a call in an interceptor does not start under a lost lock', async () => {
      const work = jest.fn();
      const ask = await route({ options, around: [after(() => (backend.lose('k'), service.work(work)))] });
      expect([(await ask().answer).status, work.mock.calls]).toEqual([500, []]);
    });

    it('the lock is released after an error of a pipe, the method or an interceptor', async () => {
      for (const parts of [{ pipe: fail }, { body: fail }, { around: [after(fail)] }]) {
        const ask = await route({ options, ...parts });
        expect([(await ask().answer).status, await isHeld()]).toEqual([500, false]);
      }
    });

    it('onBusy answers for a busy lock, and a client that disconnects leaves the queue', async () => {
      const busy = await route({ options: { scope, waitTimeout: 0, onBusy: () => 'busy' } });
      await backend.holdElsewhere('k');
      expect((await busy().answer).text).toBe('busy');
      const ask = await route({ options, around: [after(settle)] });
      await backend.holdElsewhere('k');
      const client = ask();
      await waits();
      client.cut();
      await until(() => backend.asked('k').at(-1)!.signal.aborted);
    });

    it('a shutdown waits for the commit', async () => {
      const [committing, commit] = [gate(), gate()];
      const ask = await route({ options, around: [after(() => (committing.open(), commit.passed))] });
      const { answer } = ask();
      await committing.passed;
      const closed = jest.fn();
      const closing = locks.close().then(closed);
      await settle();
      expect(closed).not.toHaveBeenCalled();
      commit.open();
      await closing;
      expect((await answer).text).toBe('ok');
    });

    it('once runs the handler once', async () => {
      const body = jest.fn();
      const ask = await route({ options: { scope, once: '1h' }, around: [after(settle)], body });
      await Promise.all([ask().answer, ask().answer]);
      expect([body.mock.calls.length, log.errors, await isHeld()]).toEqual([1, [], false]);
    });
  });

  describe('an event stream', () => {
    async function open(source: Observable<unknown>, options: DistributedLockOptions) {
      @Controller()
      class Feed {
        @Sse()
        @UseInterceptors(piping(mergeWith(NEVER))) // keeps the stream open, as a heartbeat interceptor would
        @DistributedLock('k', options)
        feed(): Observable<unknown> {
          return source.pipe(startWith({ data: 'first' }));
        }
      }
      const { app, url } = await serve({ imports: [withBackend().locks], controllers: [Feed] }, { platform });
      locks = app.get(LockService);
      const client = get(url);
      await client.started;
      return client;
    }

    it.each(['handler', 'request'] as const)('with scope: %p releases its lock on a disconnect', async (scope) => {
      const started = gate();
      const client = await open(
        defer(() => (started.open(), NEVER)),
        { scope },
      );
      await started.passed;
      expect(await isHeld()).toBe(true);
      client.cut();
      await until(isFree);
    });

    it('by default releases its lock with the method, even if an interceptor keeps the stream open', async () => {
      const ended = gate();
      const client = await open(
        defer(() => (ended.open(), [])),
        {},
      );
      await ended.passed;
      await until(isFree).finally(client.cut);
    });
  });

  it.each([
    ['the request has timed out', (inPipe: Promise<void>) => [timeoutAt(inPipe)], () => undefined],
    ['the lock was lost', () => [piping(retry(1))], () => backend.lose('k')],
  ])("with scope: 'request', the method does not run if %s in a pipe", async (_, around, inPipe) => {
    const [entered, body] = [gate(), jest.fn()];
    const pipe = () => (inPipe(), entered.open(), settle());
    const ask = await route({ options: { scope: 'request' }, around: around(entered.passed), pipe, body });
    expect((await ask().answer).status).toBe(500);
    await settle().then(settle);
    expect([body.mock.calls, await isHeld()]).toEqual([[], false]);
  });
});

describe('the option scope', () => {
  class Stock {
    @DistributedLock('k', { scope: 'request' })
    async take() {}
  }

  it.each(['k:{id}', 'k:{0}', ['k', 'k:{id}'], () => 'k'])(
    "'request' refuses a key that needs arguments: %s",
    (key) => {
      const define = () => {
        class Routes {
          @DistributedLock(key as string, { scope: 'request' })
          async get(id: string) {
            void id;
          }
        }
        return Routes;
      };
      expect(thrownBy(define).message).toContain('without arguments of the method');
    },
  );

  it('refuses an unknown value', () => {
    expect(() => DistributedLock('k', { scope: 'class' as never })).toThrow(
      'Expected "scope" to be "method", "handler"',
    );
  });

  it('does not change a direct call', async () => {
    const { backend, locks } = withBackend();
    const app = await boot({ imports: [locks], providers: [Stock] });
    await app.get(Stock).take();
    expect([backend.acquired('k').length, (await app.get(LockService).inspect('k')).holders]).toEqual([1, []]);
  });

  it('fails the boot if locks are transactions', async () => {
    const backend = Object.assign(new TestLockBackend(), { transactional: true });
    const error = await errorOf(boot({ imports: [LockModule.forRoot({ backend })], providers: [Stock] }));
    expect(error.message).toContain("Stock.take cannot have scope: 'request'");
  });
});
