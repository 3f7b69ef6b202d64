// Nest unsubscribes from a route's Observable when its client disconnects. Tests that a locked Observable still finishes
// under its lock, and that the application's own timeouts still end it.
import type { NestInterceptor, Type } from '@nestjs/common';
import {
  applyDecorators,
  Controller,
  Get,
  Inject,
  Injectable,
  NotFoundException,
  Res,
  Sse,
  StreamableFile,
  UseInterceptors,
} from '@nestjs/common';
import { APP_INTERCEPTOR, ModuleRef, NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { DistributedLock, LockInterceptor, LockService } from 'nestlock';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import * as http2 from 'node:http2';
import {
  concat,
  concatMap,
  defaultIfEmpty,
  defer,
  fromEvent,
  lastValueFrom,
  map,
  merge,
  NEVER,
  Observable,
  of,
  Subject,
  takeUntil,
} from 'rxjs';
import { around } from './fake-transactions';
import { type Decorator, rawOf, type Reply } from './route-support';
import {
  closeLater,
  contended,
  gate,
  get,
  lockModule,
  log,
  moduleOf,
  piping,
  type Platform,
  PLATFORMS,
  serve,
  settle,
  until,
} from './support';

/** The source of the locked Observable. The test decides what it emits, and when it ends. */
let work: Subject<unknown>;
/** Stands for the timer of a `timeout()`. */
let deadline: Subject<void>;

beforeEach(() => {
  work = new Subject();
  deadline = new Subject();
});

afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
});

const withDeadline = (source: Observable<unknown>): Observable<unknown> => source.pipe(takeUntil(deadline));

@Injectable()
class Jobs {
  @DistributedLock('k')
  declared(): Observable<unknown> {
    return work;
  }

  @DistributedLock('k')
  async resolved(): Promise<Observable<unknown>> {
    return work;
  }
}

/** Reaches `Jobs` through a token. */
@Injectable()
class Facade {
  constructor(@Inject('jobs') readonly jobs: Jobs) {}
}

/** Each route runs `work` under the lock. */
@Controller()
class Routes {
  constructor(private readonly facade: Facade) {}

  @Get('route')
  @DistributedLock('k')
  route(): Observable<unknown> {
    return withDeadline(work);
  }

  @Get('async-route')
  @DistributedLock('k')
  async asyncRoute() {
    return withDeadline(work);
  }

  @Get('intercepted-route')
  @UseInterceptors(piping(withDeadline))
  @DistributedLock('k')
  interceptedRoute(): Observable<unknown> {
    return work;
  }

  @Get('service')
  service() {
    return withDeadline(this.facade.jobs.declared());
  }

  @Get('async-pipe')
  async asyncPipe() {
    return this.facade.jobs.declared().pipe(withDeadline);
  }

  @Get('intercepted-service')
  @UseInterceptors(piping(withDeadline))
  async interceptedService() {
    return this.facade.jobs.declared();
  }

  @Get('async-service')
  async asyncService() {
    return this.facade.jobs.resolved();
  }

  @Get('plain')
  async plain() {
    return 'plain';
  }
}

@Controller()
@UseInterceptors(piping(withDeadline))
class InterceptedRoutes {
  constructor(private readonly jobs: Jobs) {}

  @Get('intercepted-class')
  async service() {
    return this.jobs.declared();
  }
}

/** The dependency of these routes on `Jobs` is invisible, so they keep the guard. */
@Controller()
class GuardedRoutes {
  constructor(private readonly moduleRef: ModuleRef) {}

  get #jobs(): Jobs {
    return this.moduleRef.get(Jobs);
  }

  @Get('guarded')
  guarded() {
    return this.#jobs.declared();
  }

  @Get('guarded-with-remedy')
  @UseInterceptors(LockInterceptor)
  withRemedy() {
    return withDeadline(this.#jobs.declared());
  }

  @Get('guarded-promise')
  promise() {
    return lastValueFrom(withDeadline(this.#jobs.declared()), { defaultValue: null });
  }

  @Get('unrelated')
  unrelated() {
    return 'unrelated';
  }
}

/** The routes whose operators outside the lock keep running. */
const WITH_DEADLINE = [
  'route',
  'async-route',
  'intercepted-route',
  'service',
  'async-pipe',
  'intercepted-service',
  'intercepted-class',
  'guarded-with-remedy',
];

/** One route for each way in which the unsubscription is held back. */
const EACH_KIND = ['route', 'service', 'guarded'];

function moduleWith(controllers: Type[], ...globals: NestInterceptor[]) {
  const interceptors = globals.map((useValue) => ({ provide: APP_INTERCEPTOR, useValue }));
  const providers = [Jobs, Facade, { provide: 'jobs', useExisting: Jobs }, ...interceptors];
  return { imports: [lockModule({ shutdownTimeout: 0 })], controllers, providers };
}

async function isHeldIn(locks: LockService): Promise<boolean> {
  await settle();
  const { holders } = await locks.inspect('k');
  return holders.length > 0;
}

async function start(platform: Platform, module = moduleWith([Routes, InterceptedRoutes, GuardedRoutes])) {
  const { app, url } = await serve(module, { platform });
  const locks = app.get(LockService);

  /** Sends a request, and disconnects once `isReady` has resolved. */
  async function disconnect(path: string, isReady = () => until(() => work.observed)): Promise<void> {
    const arrived = once(app.getHttpServer(), 'request');
    const client = get(`${url}/${path}`);
    const [, response] = await arrived;
    await isReady();

    client.cut();
    await once(response, 'close');
    await settle();
  }

  const isHeld = (): Promise<boolean> => isHeldIn(locks);
  return { url, locks, disconnect, isHeld, untilFree: () => until(async () => !(await isHeld())) };
}

describe.each(PLATFORMS)('on %s, after a disconnect', (platform) => {
  it.each([...WITH_DEADLINE, 'async-service', 'guarded'])('/%s finishes under its lock', async (path) => {
    const { disconnect, isHeld, untilFree } = await start(platform);
    await disconnect(path);
    expect([work.observed, await isHeld()]).toEqual([true, true]);

    work.next('done');
    work.complete();
    await untilFree();
    expect([...log.warnings, ...log.errors]).toEqual([]);
  });

  it.each([...WITH_DEADLINE, 'guarded-promise'])('the timeout of /%s ends a source that hangs', async (path) => {
    const { disconnect, untilFree } = await start(platform);
    await disconnect(path);

    deadline.next();
    await untilFree();
    expect(work.observed).toBe(false);
  });

  it.each(['route', 'guarded'])('the timeout of a global interceptor ends the source of /%s', async (path) => {
    const module = moduleWith([Routes, GuardedRoutes], piping(withDeadline));
    const { disconnect, isHeld, untilFree } = await start(platform, module);
    await disconnect(path);
    expect(await isHeld()).toBe(true);

    deadline.next();
    await untilFree();
  });

  it.each(EACH_KIND)('/%s does not start if it was still waiting for its lock', async (path) => {
    const { locks, disconnect, isHeld } = await start(platform);
    const lock = await locks.acquire('k');
    const waiting = contended('nestlock:k');
    await disconnect(path, () => waiting);

    await lock.release();
    expect([await isHeld(), work.observed]).toEqual([false, false]);
  });

  it.each(EACH_KIND)('a failure of /%s is logged', async (path) => {
    const { disconnect, untilFree } = await start(platform);
    await disconnect(path);

    work.error(Object.assign(new Error('The disk is full'), { headers: { authorization: 'secret' } }));
    await untilFree();
    expect(log.errors).toEqual([
      expect.stringMatching(`Routes.${path} has failed after its client .*: The disk is full$`),
    ]);
  });

  it("a client's error is not logged, as in Nest", async () => {
    const { disconnect, untilFree } = await start(platform);
    await disconnect('route');

    work.error(new NotFoundException());
    await untilFree();
    expect(log.errors).toEqual([]);
  });

  it.each(EACH_KIND)('a file that /%s emits is closed, even if it is missing', async (path) => {
    const { disconnect, untilFree } = await start(platform);
    await disconnect(path);

    const files = [createReadStream(__filename), createReadStream(`${__filename}.missing`)];
    for (const file of files) work.next(new StreamableFile(file));
    work.complete();
    await until(() => files.every(({ closed }) => closed));
    await untilFree();
  });

  describe.each(EACH_KIND)('10 s after the disconnect from /%s', (path) => {
    async function disconnectWithFakeTimers() {
      const started = await start(platform);
      await started.disconnect(path, async () => {
        await until(() => work.observed);
        jest.useFakeTimers({
          doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'hrtime', 'Date'],
        });
      });
      return started;
    }

    it('an unfinished Observable is logged, and keeps its lock', async () => {
      const { isHeld } = await disconnectWithFakeTimers();
      jest.advanceTimersByTime(10_000);

      expect(log.warnings).toEqual([expect.stringMatching(`Routes.${path} keeps its lock.* takeUntil\\(\\)`)]);
      expect(await isHeld()).toBe(true);
      work.complete();
    });

    it('a finished one is not', async () => {
      await disconnectWithFakeTimers();
      work.complete();
      await settle();

      jest.advanceTimersByTime(10_000);
      expect(log.warnings).toEqual([]);
    });
  });

  it("an interceptor's commit still runs under the lock of an Observable", async () => {
    const committing = gate();
    const commit = gate();
    const transaction = piping(concatMap(() => (committing.open(), commit.passed)));
    const { disconnect, isHeld, untilFree } = await start(platform, moduleWith([Routes], transaction));

    await disconnect('route', async () => {
      await until(() => work.observed);
      work.next('done');
      work.complete();
      await committing.passed;
    });
    expect(await isHeld()).toBe(true);

    commit.open();
    await untilFree();
  });

  it('the rest of an unlocked route is cancelled when its locked Observable has ended', async () => {
    const rest = new Subject();
    @Controller()
    class LongPoll {
      constructor(private readonly jobs: Jobs) {}

      @Get()
      poll() {
        return this.jobs.declared().pipe(concatMap(() => rest));
      }
    }
    const { disconnect } = await start(platform, moduleWith([LongPoll]));
    await disconnect('');

    work.next('done');
    expect(rest.observed).toBe(true);
    work.complete();
    await until(() => !rest.observed);
  });

  it.each(['in-turn', 'in-parallel'])('the second locked Observable of /%s never loses its lock', async (path) => {
    const second = new Subject();
    const started = jest.fn(() => second);
    @Controller()
    class Steps {
      constructor(private readonly jobs: Jobs) {}

      @Get('in-turn')
      inTurn() {
        return concat(this.jobs.declared(), this.next());
      }

      @Get('in-parallel')
      inParallel() {
        return merge(this.jobs.declared(), this.next());
      }

      @DistributedLock('next')
      next(): Observable<unknown> {
        return started();
      }
    }
    const { disconnect, untilFree } = await start(platform, moduleWith([Steps]));
    await disconnect(path);

    work.complete();
    await untilFree();
    await settle();
    const hasStarted = started.mock.calls.length > 0;
    expect(second.observed).toBe(hasStarted);
    second.complete();
  });

  it.each(['own-listener', 'take-until'])("behind the guard, the application's /%s still cancels", async (path) => {
    @Controller()
    class Polls {
      constructor(private readonly moduleRef: ModuleRef) {}

      @Get('own-listener')
      async ownListener(@Res({ passthrough: true }) reply: Reply) {
        const subscription = this.moduleRef.get(Jobs).declared().subscribe();
        await new Promise((resolve) => rawOf(reply).on('close', () => resolve(subscription.unsubscribe())));
      }

      @Get('take-until')
      takeUntil(@Res({ passthrough: true }) reply: Reply) {
        const closed = fromEvent(rawOf(reply), 'close');
        return this.moduleRef.get(Jobs).declared().pipe(takeUntil(closed), defaultIfEmpty(null));
      }
    }
    const { disconnect, untilFree } = await start(platform, moduleWith([Polls]));
    await disconnect(path);

    await untilFree();
    expect(work.observed).toBe(false);
  });

  it('an async route that subscribes by hand can unsubscribe when its request closes', async () => {
    @Controller()
    class Polls {
      constructor(private readonly jobs: Jobs) {}

      @Get()
      async poll(@Res({ passthrough: true }) reply: Reply) {
        const subscription = this.jobs.declared().subscribe();
        await new Promise((resolve) => rawOf(reply).req.on('close', () => resolve(subscription.unsubscribe())));
      }
    }
    const { disconnect, untilFree } = await start(platform, moduleWith([Polls]));
    await disconnect('');

    await untilFree();
    expect(work.observed).toBe(false);
  });

  describe.each(['the route', 'a service'])('the Observable of %s is cancelled', (owner) => {
    const isRoute = owner === 'the route';
    const nothing: ParameterDecorator = () => undefined;
    const Renamed = around((call, args) => call(...args));

    it.each<[string, Decorator[], ParameterDecorator, (reply: Reply) => void]>([
      ['with @Sse', [Sse()], nothing, () => undefined],
      ['with @Res()', [Get()], Res(), () => undefined],
      ["with @Res(), below a decorator that hides the method's name", [Renamed, Get()], Res(), () => undefined],
      ['if the response has begun', [Get()], Res({ passthrough: true }), (reply) => rawOf(reply).flushHeaders()],
    ])('%s', async (_, decorators, Parameter, begin) => {
      @Controller()
      class Events {
        constructor(private readonly jobs: Jobs) {}

        @applyDecorators(...(isRoute ? [DistributedLock('k')] : []), ...decorators)
        events(@Parameter reply: Reply): Observable<unknown> {
          begin(reply);
          return isRoute ? work : this.jobs.declared();
        }
      }
      const { disconnect, untilFree } = await start(platform, moduleWith([Events]));
      await disconnect('');

      await untilFree();
      expect(work.observed).toBe(false);
    });
  });
});

it.each(EACH_KIND)('over HTTP/2, /%s finishes under its lock after a cancellation', async (path) => {
  const adapter = new FastifyAdapter({ http2: true } as object);
  const module = moduleOf(moduleWith([Routes, GuardedRoutes]));
  const app = closeLater(await NestFactory.create(module, adapter, { logger: false }));
  await app.listen(0, '127.0.0.1');

  const arrived = once(app.getHttpServer(), 'request');
  const session = http2.connect((await app.getUrl()).replace('https', 'http'));
  session.request({ ':path': `/${path}` }).on('error', () => undefined);
  const [, response] = await arrived;
  await until(() => work.observed);
  session.destroy();
  await once(response, 'close');
  expect([await isHeldIn(app.get(LockService)), work.observed]).toEqual([true, true]);

  work.complete();
  await until(async () => !(await isHeldIn(app.get(LockService))));
});

describe('beside a service with a locked Observable', () => {
  it.each(['unrelated', 'plain'])('the route /%s keeps the guard', async (path) => {
    const { url } = await start('express');
    const intercept = jest.spyOn(LockInterceptor.prototype, 'intercept');

    expect((await get(`${url}/${path}`).answer).text).toBe(path);
    expect(intercept).not.toHaveBeenCalled();
  });

  it('an @Sse route keeps the guard', async () => {
    @Controller()
    class Events {
      constructor(readonly jobs: Jobs) {}

      @Sse()
      events() {
        return defer(() => of('event')).pipe(map((data) => ({ data })));
      }
    }
    const { url } = await start('express', moduleWith([Events]));
    const intercept = jest.spyOn(LockInterceptor.prototype, 'intercept');

    expect((await get(url).answer).text).toContain('data: event');
    expect(intercept).not.toHaveBeenCalled();
  });

  it('a route keeps no interceptor of an application that has started', async () => {
    await start('express');

    expect(Reflect.getMetadata('__interceptors__', Routes.prototype.service)).toEqual([]);
  });

  it('an Observable without a lock is cancelled', async () => {
    const rest = new Subject();
    @Controller()
    class LongPoll {
      constructor(readonly jobs: Jobs) {}

      @Get()
      poll() {
        return NEVER.pipe(takeUntil(rest));
      }
    }
    const { disconnect } = await start('express', moduleWith([LongPoll]));
    await disconnect('', () => until(() => rest.observed));

    expect(rest.observed).toBe(false);
  });
});
