// The origins of a job's call: one `describe` for each `Origin` of lib/core/jobs/tick.ts, and for no tick.
import { applyDecorators, Controller, Get, Injectable, Module } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { CronJob } from 'cron';
import { LockModule, LockUnavailableError, memoryBackend, type OncePerTickOptions } from 'nestlock';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { advanceTo, DAILY, DAY, events, fleet, HOUR, MINUTE, outcomes, SECOND, TICK, unreliable } from './job-fleet';
import { boot, log, serve, settle, until } from './support';

const PERIOD = [applyDecorators(), { period: '1h' }] as const;
const SCHEDULES: [string, MethodDecorator, OncePerTickOptions][] = [
  ['@Cron', DAILY, {}],
  ['@Interval', Interval(HOUR), {}],
  ['period', ...PERIOD],
];

/** Sets the wall clock as a suspend does, and then fires the timers that were due within `ms`. */
async function wakeAt(time: number, ms: number): Promise<void> {
  jest.setSystemTime(TICK + time - ms);
  await advanceTo(time);
}

describe('scheduler', () => {
  it.each(SCHEDULES.slice(0, 2))('is retried, also after a direct call: %s', async (_, schedule) => {
    const store = unreliable();
    const jobs = fleet(schedule, {}, store.backend);
    const job = (await jobs.deploy(-HOUR)).apps[0]!.get(jobs.Job);
    store.goDown();
    await expect(job.send()).rejects.toThrow(LockUnavailableError);
    await advanceTo(MINUTE);
    store.comeUp();
    await advanceTo(2 * MINUTE);
    expect([jobs.ticks, events.at(-1)]).toMatchObject([[{ scheduledAt: TICK }], { outcome: 'succeeded' }]);
  });

  it.each([
    ['memoryBackend', memoryBackend],
    ['TestLockBackend', () => new TestLockBackend()],
  ])('of a dynamic job is retried with %s', async (_, create) => {
    const backend = create();
    const jobs = fleet(...PERIOD, backend);
    const [app] = (await jobs.deploy(-MINUTE)).apps;
    const onTick = async () => void (await app!.get(jobs.Job).send());
    app!.get(SchedulerRegistry).addCronJob('dynamic', CronJob.from({ cronTime: '0 * * * *', onTick, start: true }));
    const down = jest.spyOn(backend, 'recall').mockRejectedValue(new LockUnavailableError('The store is down.'));
    await advanceTo(MINUTE);
    down.mockRestore();
    await advanceTo(2 * MINUTE);
    expect(outcomes()).toEqual(['succeeded']);
  });

  it.each([
    ['after the boot is retried', -HOUR, 'succeeded'],
    ['before the boot is not retried', SECOND, 'missed'],
  ])('with fireOnTick(), a tick %s', async (_, bootAt, outcome) => {
    const store = unreliable();
    const [app] = (await fleet(DAILY, {}, store.backend).deploy(bootAt)).apps;
    store.goDown();
    jest.setSystemTime(TICK + 2 * SECOND);
    for (const job of app!.get(SchedulerRegistry).getCronJobs().values()) void job.fireOnTick();
    await advanceTo(MINUTE);
    store.comeUp();
    await advanceTo(2 * MINUTE);
    expect(outcomes()).toEqual([outcome]);
  });

  it('is retried if the application has its own timer, which a request has started', async () => {
    const store = unreliable();
    const jobs = fleet(...PERIOD, store.backend);
    @Controller()
    class Admin {
      constructor(private readonly job: InstanceType<typeof jobs.Job>) {}
      @Get()
      start(): void {
        void timer.then(() => this.job.send());
      }
    }
    Reflect.defineMetadata('design:paramtypes', [jobs.Job], Admin);
    let fire!: () => void;
    const timer = new Promise<void>((resolve) => (fire = resolve));
    jest.useRealTimers();
    const imports = [LockModule.forRoot({ backend: store.backend })];
    await fetch((await serve({ imports, controllers: [Admin], providers: [jobs.Job] })).url);
    store.goDown();
    fire();
    await until(() => log.warnings.some((text) => text.includes('is retried until')));
    store.comeUp();
    await until(() => events.length > 0);
    expect(outcomes()).toEqual(['succeeded']);
  });
});

describe('scheduler, with a timer that is 20 minutes late', () => {
  const withMarkers = () => Object.assign(memoryBackend(), { recall: undefined, remember: undefined });

  it.each([
    ['records', memoryBackend],
    ['markers', withMarkers],
  ])('does not repeat the tick, and a manual call then runs, on a store with %s', async (_, create) => {
    const backend = create();
    const acquire = jest.spyOn(backend, 'acquire');
    const jobs = fleet(DAILY, {}, backend);
    const awake = (await jobs.start()).get(jobs.Job);
    const frozen = (await jobs.deploy(-MINUTE)).apps[0]!.get(jobs.Job);
    await awake.at(0);
    await wakeAt(20 * MINUTE, MINUTE);
    expect([jobs.runs, events, log.warnings]).toMatchObject([[0], [{}, { scheduledAt: TICK, outcome: 'skipped' }], []]);
    expect([await frozen.send(), jobs.ticks.at(-1)]).toEqual(['sent', undefined]);
    // The store's clock has not moved, so check the marker's duration.
    const marker = acquire.mock.calls.find(([{ key }]) => key.includes('@'));
    expect(marker?.[0].minHold).toBe(create === withMarkers ? DAY + 5 * MINUTE : undefined);
  });

  it('runs and records the tick if no other instance has', async () => {
    const jobs = fleet(DAILY);
    await jobs.deploy(-MINUTE, 3);
    await wakeAt(20 * MINUTE, MINUTE);
    await advanceTo(21 * MINUTE);
    expect(jobs.ticks).toEqual([{ scheduledAt: TICK, isCatchUp: false }]);
    expect(outcomes()).toEqual(['skipped', 'skipped', 'succeeded']);
  });

  it('is retried for five minutes', async () => {
    const store = unreliable();
    const jobs = fleet(DAILY, {}, store.backend);
    await jobs.deploy(-MINUTE);
    store.goDown();
    await wakeAt(20 * MINUTE, MINUTE);
    await advanceTo(24 * MINUTE);
    store.comeUp();
    await advanceTo(25 * MINUTE);
    expect([outcomes(), log.warnings]).toEqual([['succeeded'], [expect.stringContaining('until 2027-03-01T03:25')]]);
  });
});

describe('catch-up', () => {
  it('is recorded and retried', async () => {
    const store = unreliable();
    const jobs = fleet(DAILY, { catchUp: '6h' }, store.backend);
    await (await jobs.start()).get(jobs.Job).at(-DAY);
    store.faults.acquire = { reject: new LockUnavailableError('The store is down.') };
    await jobs.deploy(HOUR);
    await advanceTo(HOUR + 10 * MINUTE);
    store.comeUp();
    await jobs.deploy(HOUR + 10 * MINUTE);
    await advanceTo(2 * HOUR);
    expect(jobs.ticks.slice(1)).toEqual([{ scheduledAt: TICK, isCatchUp: true }]);
    expect(jobs.runs[1]).toBeLessThan(HOUR + 10 * MINUTE + 6 * SECOND);
  });
});

describe.each([
  ['@Cron', Cron('0 * * * *')],
  ['@Interval', Interval(HOUR)],
])('duplicate, with %s', (_, schedule) => {
  const TWICE = expect.stringContaining('Import ScheduleModule.forRoot() in one module only');

  it.each([
    ['memoryBackend', memoryBackend],
    ['TestLockBackend', () => new TestLockBackend()],
  ])('of a second scheduler warns once, and runs and reports each tick once, with %s', async (_name, backend) => {
    const jobs = fleet(schedule, {}, backend());
    await jobs.deploy(-HOUR, 1, ScheduleModule.forRoot());
    await advanceTo(2 * HOUR + MINUTE);
    expect([jobs.runs, outcomes(), log.warnings]).toEqual([[0, HOUR, 2 * HOUR], Array(3).fill('succeeded'), [TWICE]]);
  });

  it('is not assumed for a factory that returns the job, and a direct call is still recognised', async () => {
    const jobs = fleet(schedule);
    jest.setSystemTime(TICK - HOUR);
    const app = await boot({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend: memoryBackend() })],
      providers: [jobs.Job, { provide: 'alias', useFactory: (job: object) => job, inject: [jobs.Job] }],
    });
    await advanceTo(HOUR + MINUTE);
    await app.get(jobs.Job).send();
    expect([jobs.runs, log.warnings]).toEqual([[0, HOUR], [expect.stringMatching(/^A direct call/)]]);
  });

  it('is not assumed for a useExisting alias, which the scheduler ignores', async () => {
    const jobs = fleet(schedule);
    jest.setSystemTime(TICK - HOUR);
    const app = await boot({
      imports: [ScheduleModule.forRoot(), LockTestingModule.forRoot()],
      providers: [jobs.Job, { provide: 'alias', useExisting: jobs.Job }],
    });
    await advanceTo(MINUTE);
    await app.get(jobs.Job).send();
    expect(jobs.runs).toEqual([0, MINUTE]);
    expect(log.warnings).toEqual([]);
  });

  it('is not retried', async () => {
    const store = unreliable();
    await fleet(schedule, {}, store.backend).deploy(-HOUR, 1, ScheduleModule.forRoot());
    store.goDown();
    await advanceTo(MINUTE);
    const retries = log.warnings.filter((text) => text.includes('is retried until'));
    expect([retries.length, log.errors.length]).toEqual([1, 1]);
  });
});

// The fake timers do not advance, so a call that is retried would never settle.
describe.each(SCHEDULES)('awaited or direct, with %s', (_, schedule, options) => {
  it.each(['onModuleInit', 'onApplicationBootstrap'])('is not retried in %s', async (hook) => {
    const store = unreliable();
    const jobs = fleet(schedule, options, store.backend);
    @Module({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend: store.backend })],
      providers: [jobs.Job],
    })
    class App {
      constructor(job: { send(): Promise<unknown> }) {
        Object.assign(this, { [hook]: () => job.send() });
      }
    }
    Reflect.defineMetadata('design:paramtypes', [jobs.Job], App);
    store.goDown();
    await expect(boot(App)).rejects.toThrow(LockUnavailableError);
  });

  it('is not retried in a route that calls the job', async () => {
    const store = unreliable();
    const jobs = fleet(schedule, options, store.backend);
    @Controller()
    class Admin {
      constructor(private readonly job: InstanceType<typeof jobs.Job>) {}
      @Get()
      run() {
        return this.job.at(MINUTE);
      }
    }
    Reflect.defineMetadata('design:paramtypes', [jobs.Job], Admin);
    jest.useFakeTimers({
      now: TICK - HOUR,
      doNotFake: ['nextTick', 'setImmediate', 'performance', 'hrtime', 'setTimeout', 'clearTimeout', 'queueMicrotask'],
    });
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend: store.backend })];
    const { url } = await serve({ imports, controllers: [Admin], providers: [jobs.Job] });
    store.goDown();
    expect((await fetch(url)).status).toBe(503);
  });

  it.each([false, true])('is not retried with LockTestingModule; scheduler: %p', async (hasScheduler) => {
    const { Job } = fleet(schedule, options);
    jest.setSystemTime(TICK - HOUR);
    const imports = [LockTestingModule.forRoot(), ...(hasScheduler ? [ScheduleModule.forRoot()] : [])];
    const app = await boot({ imports, providers: [Job] });
    const backend = app.get(TestLockBackend);
    for (const name of ['recall', 'acquire'] as const)
      jest.spyOn(backend, name).mockRejectedValue(new LockUnavailableError('The store is down.'));
    await expect(app.get(Job).at(-HOUR + SECOND)).rejects.toThrow(LockUnavailableError);
  });
});

describe('awaited', () => {
  it('is recorded, and is skipped without a warning', async () => {
    const jobs = fleet(...PERIOD);
    @Injectable()
    class Eager extends jobs.Job {
      onModuleInit = () => this.send();
    }
    const imports = [LockModule.forRoot({ backend: memoryBackend() })];
    for (let i = 0; i < 2; i++) await boot({ imports, providers: [Eager] });
    expect([outcomes(), log.warnings]).toEqual([['succeeded', 'skipped'].sort(), []]);
  });
});

describe('direct', () => {
  it.each(SCHEDULES.slice(0, 2))('is recorded, but not retried: %s', async (_, schedule) => {
    const store = unreliable();
    const jobs = fleet(schedule, {}, store.backend);
    const [a, b, c] = (await jobs.deploy(MINUTE, 3)).apps.map((app) => app.get(jobs.Job));
    expect([await a!.send(), await b!.send()]).toEqual(['sent', undefined]);
    store.goDown();
    await expect(c!.send()).rejects.toThrow(LockUnavailableError);
    expect(outcomes()).toEqual(['missed', 'skipped', 'succeeded']);
  });
});

describe('repeat', () => {
  it.each(SCHEDULES)('is skipped with a warning and without an event: %s', async (_, schedule, options) => {
    const jobs = fleet(schedule, options);
    const job = (await jobs.deploy(MINUTE)).apps[0]!.get(jobs.Job);
    expect([await job.send(), await job.send(), outcomes()]).toEqual(['sent', undefined, ['succeeded']]);
    expect(log.warnings).toEqual([expect.stringMatching(/^A direct call/)]);
  });
});

describe('none', () => {
  it('is neither recorded nor retried', async () => {
    const store = unreliable();
    const jobs = fleet(DAILY, {}, store.backend);
    const job = (await jobs.deploy(-HOUR)).apps[0]!.get(jobs.Job);
    await advanceTo(6 * MINUTE);
    expect([await job.send(), await job.send()]).toEqual(['sent', 'sent']);
    store.goDown();
    await expect(job.send()).rejects.toThrow(LockUnavailableError);
    expect(outcomes()).toEqual(['succeeded']);
  });

  it('is not mistaken for a late timer if a decorator has dropped the call of the timer', async () => {
    let isEnabled = false;
    const Flagged: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as () => unknown;
      descriptor.value = function (this: object): unknown {
        return isEnabled ? method.call(this) : undefined;
      };
    };
    const jobs = fleet(applyDecorators(Flagged, DAILY));
    const job = (await jobs.deploy(-HOUR)).apps[0]!.get(jobs.Job);
    await advanceTo(HOUR);
    isEnabled = true;
    expect([await job.send(), events]).toEqual(['sent', []]);
  });

  it('is not mistaken for a late timer if the same expression has just fired in another time zone', async () => {
    const jobs = fleet(DAILY);
    class Other {
      @Cron('0 3 * * *', { timeZone: 'Etc/GMT+1' })
      fire(): void {}
    }
    @Module({ providers: [Other] })
    class Others {}
    const job = (await jobs.deploy(30 * MINUTE, 1, Others)).apps[0]!.get(jobs.Job);
    await advanceTo(61 * MINUTE);
    await settle();
    expect([await job.send(), events]).toEqual(['sent', []]);
  });
});
