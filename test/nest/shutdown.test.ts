import { Controller, Get, Global, Injectable, Module, Param } from '@nestjs/common';
import type { OnApplicationShutdown, OnModuleDestroy } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { PLATFORMS, SpyBackend, boot, contended, errorOf, gate, get, log, serve, withBackend } from './support';

let entered = gate();
let finish = gate();

@Injectable()
class Service {
  constructor(private readonly locks: LockService) {}

  @DistributedLock('inner:{0}')
  async inner(_id: string) {
    return this.locks.current()?.held;
  }
}

@Controller()
class Routes {
  constructor(private readonly service: Service) {}

  @Get('slow/:id')
  @DistributedLock('slow')
  async slow(@Param('id') id: string) {
    entered.open();
    await finish.passed;
    return { finished: id, inner: await this.service.inner(id) };
  }

  @Get('wait')
  @DistributedLock('elsewhere', { waitTimeout: '1m' })
  async wait() {
    return 'has waited';
  }
}

async function bootRoutes(platform: (typeof PLATFORMS)[number], shutdownTimeout?: number) {
  [entered, finish] = [gate(), gate()];
  const { backend, locks } = withBackend({ shutdownTimeout });
  return { backend, ...(await serve({ imports: [locks], controllers: [Routes], providers: [Service] }, { platform })) };
}

describe.each(PLATFORMS)('app.close() on %s', (platform) => {
  it('lets a request in flight finish, even if it needs another lock', async () => {
    const { url, app } = await bootRoutes(platform);
    const { answer } = get(`${url}/slow/7`);
    await entered.passed;
    const closed = app.close();
    finish.open();
    const { status, text } = await answer;
    expect([status, JSON.parse(text)]).toEqual([200, { finished: '7', inner: true }]);
    await closed;
    expect(log.errors).toEqual([]);
  });

  it('lets a request wait for its lock', async () => {
    const { url, app, backend } = await bootRoutes(platform);
    const release = await backend.holdElsewhere('elsewhere');
    const waits = contended('nestlock:elsewhere');
    const { answer } = get(`${url}/wait`);
    await waits;
    const closed = app.close();
    await release();
    const { status, text } = await answer;
    expect([status, text]).toEqual([200, 'has waited']);
    await closed;
  });

  it('refuses a request that still waits after shutdownTimeout, and releases all locks', async () => {
    const { url, app, backend } = await bootRoutes(platform, 20);
    await backend.holdElsewhere('elsewhere');
    const waits = contended('nestlock:elsewhere');
    const { answer } = get(`${url}/wait`);
    await waits;
    const closed = app.close();
    const { status, headers } = await answer;
    expect([status, headers['retry-after']]).toEqual([503, '1']);
    await closed;
    const letGo = await backend.holdElsewhere('slow'); // would wait forever if the lock were still held
    await letGo();
  });
});

it('a shutdown waits for the sections of jobs before it closes the backend', async () => {
  [entered, finish] = [gate(), gate()];
  const order: string[] = [];

  @Injectable()
  class Jobs {
    @Cron('* * * * * *')
    @DistributedLock({ key: 'job', onBusy: 'skip', minHold: 0 })
    async job() {
      entered.open();
      await finish.passed;
      order.push('job done');
    }
  }
  const backend = new SpyBackend();
  backend.close = async () => void order.push('backend closed');
  const app = await boot({ imports: [LockModule.forRoot({ backend }), ScheduleModule.forRoot()], providers: [Jobs] });
  await entered.passed;
  const closed = app.close();
  finish.open();
  await closed;
  expect(order).toEqual(['job done', 'backend closed']);
  expect(log.errors).toEqual([]);
});

it('after shutdownTimeout, the signal of a section aborts, but its lock is not released', async () => {
  const { backend, locks } = withBackend({ shutdownTimeout: 20 });
  const app = await boot({ imports: [locks] });
  const holding = gate();
  let signal!: AbortSignal;
  const section = errorOf(
    app.get(LockService).run('k', async (lock) => {
      ({ signal } = lock);
      entered.open();
      await holding.passed;
    }),
  );
  await app.close();
  expect(log.warnings).toEqual([expect.stringContaining('work under lock "k" still runs after 20 ms')]);
  expect(signal.aborted).toBe(true);
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
  expect(await new LockService({ backend }).tryAcquire('k')).toBeNull();
  holding.open();
  expect(await section).toMatchObject({ code: 'LOCK_LOST' });
});

it('after shutdownTimeout, the signal aborts even if a request keeps the application from closing', async () => {
  [entered, finish] = [gate(), gate()];
  let signal!: AbortSignal;

  @Controller()
  class Hangs {
    constructor(private readonly locks: LockService) {}

    @Get('hangs')
    @DistributedLock('k')
    async hangs() {
      ({ signal } = this.locks.current()!);
      entered.open();
      await finish.passed;
    }
  }
  const { url, app } = await serve({
    imports: [withBackend({ shutdownTimeout: 20 }).locks],
    controllers: [Hangs],
  });
  const { answer } = get(`${url}/hangs`);
  await entered.passed;
  const closed = app.close();
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
  finish.open();
  expect((await answer).status).toBe(500);
  await closed;
});

it('shutdownTimeout does not count while modules run onModuleDestroy', async () => {
  let held: (boolean | undefined)[] = [];

  @Injectable()
  class Queue implements OnModuleDestroy {
    constructor(
      private readonly locks: LockService,
      private readonly service: Service,
    ) {}
    async onModuleDestroy() {
      await this.locks.run('long', async (lock) => {
        await new Promise((resolve) => setTimeout(resolve, 50));
        held = [lock.held, await this.service.inner('x')];
      });
    }
  }
  const { locks } = withBackend({ shutdownTimeout: 20 });
  const app = await boot({ imports: [locks], providers: [Queue, Service] });
  await app.close();
  expect(held).toEqual([true, true]);
  expect(log.warnings).toEqual([]);
});

it('the shutdown of the locks can begin earlier, by a call of beforeApplicationShutdown()', async () => {
  const { locks } = withBackend({ shutdownTimeout: 0 });
  const app = await boot({ imports: [locks] });
  app.get(LockModule).beforeApplicationShutdown();
  await new Promise((resolve) => setTimeout(resolve, 5));
  expect(await errorOf(app.get(LockService).acquire('k'))).toMatchObject({ code: 'LOCK_NOT_READY', status: 503 });
  await app.close();
});

it('locks work while other modules are destroyed, and are refused after the shutdown', async () => {
  const done: string[] = [];

  @Injectable()
  class Last implements OnModuleDestroy, OnApplicationShutdown {
    constructor(private readonly service: Service) {}
    async onModuleDestroy() {
      done.push(`destroyed ${String(await this.service.inner('x'))}`);
    }
    onApplicationShutdown() {
      done.push('shut down');
    }
  }
  const { locks } = withBackend();
  const app = await boot({ imports: [locks], providers: [Last, Service] });
  const late = app.get(LockService);
  await app.close();
  expect(done).toEqual(['destroyed true', 'shut down']);
  const error = await errorOf(late.acquire('k'));
  expect(error).toMatchObject({ name: 'LockNotReadyError', code: 'LOCK_NOT_READY', status: 503 });
  expect(error.message).toBe('The lock was not acquired: the application is shutting down.');
});

it('global modules shut down in the reverse order of their imports, with the end of sections in between', async () => {
  const order: string[] = [];

  /** Stands in for `TypeOrmModule`, which running critical sections still need. */
  @Global()
  @Module({})
  class Database implements OnApplicationShutdown {
    onApplicationShutdown() {
      order.push('database closed');
    }
  }
  /** Stands in for BullMQ workers, which still need locks during the shutdown. */
  @Global()
  @Module({ providers: [Service] })
  class Workers implements OnApplicationShutdown {
    constructor(private readonly service: Service) {}
    async onApplicationShutdown() {
      order.push(`worker's lock ${String(await this.service.inner('x'))}`);
      finish.open();
    }
  }
  [entered, finish] = [gate(), gate()];
  const app = await boot({ imports: [Database, withBackend().locks, Workers] });
  const section = app.get(LockService).run('k', async () => {
    await finish.passed;
    await new Promise((resolve) => setImmediate(resolve));
    order.push('section ended');
  });
  await app.close();
  await section;
  expect(order).toEqual(["worker's lock true", 'section ended', 'database closed']);
});

it('app.close() may be called several times', async () => {
  const backend = new SpyBackend();
  const app = await boot({ imports: [LockModule.forRoot({ backend })] });
  await Promise.all([app.close(), app.close()]);
  await app.close();
  expect(backend.closed).toBe(1);
});
