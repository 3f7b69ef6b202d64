// A route calls a job.
import type { ServerResponse } from 'node:http';
import { Controller, Get, Inject, Res } from '@nestjs/common';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { LockModule, type LockModuleOptions, LockService, memoryBackend, OncePerTick } from 'nestlock';
import { contended, gate, get, log, recordJobEvents, serve, settle, until } from './support';

const events = recordJobEvents();

/** Serves an application whose daily job was due a moment ago. */
async function start(options: Partial<LockModuleOptions> = {}) {
  const due = new Date();
  const expression = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;

  const results: unknown[] = [];
  const mayRespond = gate();

  class Job {
    runs = 0;
    work = (): unknown => undefined;

    @Cron(expression, { name: 'export', timeZone: 'UTC' })
    @OncePerTick('export')
    async run(): Promise<string | undefined> {
      this.runs++;
      await this.work();
      return 'exported';
    }

    async runAndReport(): Promise<void> {
      results.push(await this.run().catch((error: unknown) => error));
    }
  }

  @Controller()
  class Admin {
    constructor(@Inject(Job) private readonly job: Job) {}

    @Get()
    awaited() {
      return this.job.run();
    }

    @Get('background')
    background(): void {
      void this.job.runAndReport();
    }

    @Get('progress')
    async progress(@Res() response: ServerResponse): Promise<void> {
      response.write('started');
      void this.job.runAndReport();
      await mayRespond.passed;
      response.end();
    }

    @Get('open')
    async open(): Promise<void> {
      void this.job.run();
      await mayRespond.passed;
    }
  }

  const backend = memoryBackend();
  const locks = LockModule.forRoot({ backend, ttl: '1h', waitTimeout: '5m', shutdownTimeout: 0, ...options });
  const { app, url } = await serve({
    imports: [locks, ScheduleModule.forRoot()],
    controllers: [Admin],
    providers: [Job],
  });
  const fire = (): void => void app.get(SchedulerRegistry).getCronJob('export').fireOnTick();
  return { app, url, fire, results, mayRespond, job: app.get(Job), locks: app.get(LockService) };
}

const EXPORTED = { status: 200, text: 'exported' };

// A short run keeps its lock only with real timers.
it('each request runs the job while its finished tick keeps the lock, even with waitTimeout: 0', async () => {
  const { url, fire, job } = await start({ waitTimeout: 0 });
  fire();
  await until(() => events.length > 0);

  expect(await get(url).answer).toMatchObject(EXPORTED);
  expect(await get(url).answer).toMatchObject(EXPORTED);
  expect(job.runs).toBe(3);
  expect(events).toMatchObject([{ outcome: 'succeeded' }]);
  expect(log.warnings).toEqual([]);
});

it('a request does not replace the tick', async () => {
  const { url, fire, job } = await start();
  expect(await get(url).answer).toMatchObject(EXPORTED);

  fire();
  await until(() => events.length > 0);
  expect(events).toMatchObject([{ outcome: 'succeeded' }]);
  expect(job.runs).toBe(2);
});

describe("while the job's lock is busy", () => {
  afterEach(() => jest.useRealTimers());

  /** Holds the job's lock, and sends a request. Resolves when the job waits for the lock, with fake timers. */
  async function requestWhileBusy(path: string) {
    const app = await start({ waitTimeout: '1m' });
    const lock = await app.locks.acquire('export');
    jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'performance', 'hrtime'] });

    const isWaiting = contended('nestlock:export');
    const { answer } = get(app.url + path);
    await isWaiting;
    return { ...app, lock, answer };
  }

  async function advance(ms: number): Promise<void> {
    await jest.advanceTimersByTimeAsync(ms);
    await settle();
  }

  it("a request waits for the module's waitTimeout, and then runs the job", async () => {
    const { job, lock, answer } = await requestWhileBusy('/');
    await advance(30_000);
    expect(job.runs).toBe(0);

    await lock.release();
    expect(await answer).toMatchObject(EXPORTED);
  });

  it('a request fails with 423 after that time', async () => {
    const { job, lock, answer } = await requestWhileBusy('/');
    await advance(61_000);
    await lock.release();
    expect(await answer).toMatchObject({ status: 423 });
    expect(job.runs).toBe(0);
  });

  it('a call that outlives its response is skipped with a warning, and does not reject', async () => {
    const { job, lock, answer, results } = await requestWhileBusy('/background');
    await answer;
    await advance(61_000);
    await lock.release();

    expect(results).toEqual([undefined]);
    expect(log.warnings).toEqual([expect.stringMatching(/^A direct call of Job\.run was skipped/)]);
    expect(job.runs).toBe(0);
  });

  it('a call whose response has begun is skipped with a warning, and does not reject', async () => {
    const { lock, answer, results, mayRespond } = await requestWhileBusy('/progress');
    await advance(61_000);
    await lock.release();
    mayRespond.open();
    await answer;

    expect(results).toEqual([undefined]);
    expect(log.warnings).toEqual([expect.stringMatching(/^A direct call of Job\.run was skipped/)]);
  });

  it('a call that still waits at the shutdown is skipped with a warning', async () => {
    const { app, job, answer, results } = await requestWhileBusy('/background');
    await answer;
    jest.useRealTimers();
    await app.close();

    await until(() => results.length > 0);
    expect(log.warnings).toContain('A direct call of Job.run was skipped, because of the shutdown.');
    expect(job.runs).toBe(0);
  });

  it('a call that an open request does not await logs that it did not run', async () => {
    const { lock, answer, mayRespond } = await requestWhileBusy('/open');
    await advance(61_000);
    await lock.release();
    mayRespond.open();
    await answer;
    expect(log.warnings).toEqual([expect.stringMatching(/^Job\.run did not run: LockTimeoutError/)]);
  });
});

it('a timer that an open request has started still fires ticks', async () => {
  const finish = gate();

  @Controller()
  class Job {
    constructor(private readonly registry: SchedulerRegistry) {}

    @Cron('* * * * * *', { name: 'export', disabled: true })
    @OncePerTick('export')
    async run() {
      void this.registry.getCronJob('export').stop();
      finish.open();
    }

    @Get()
    async enable() {
      this.registry.getCronJob('export').start();
      await finish.passed;
    }
  }
  const imports = [LockModule.forRoot({ backend: memoryBackend() }), ScheduleModule.forRoot()];
  const { url } = await serve({ imports, controllers: [Job] });

  await get(url).answer;
  await until(() => events.length > 0);
  expect(events).toMatchObject([{ outcome: 'succeeded' }]);
});
