// The option `catchUp` of `@OncePerTick`, and the warnings about missed ticks at boot.
import { applyDecorators, Module } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { type LockBackend, LockModule, memoryBackend, type OncePerTickOptions } from 'nestlock';
import { FakeClock, TestLockBackend } from 'nestlock/testing';
import { advanceTo, BOOT_DELAY, DAILY, DAY, events, fail, fleet, holdNextRun, HOUR, MINUTE } from './job-fleet';
import { outcomes, SECOND, TICK, unreliable } from './job-fleet';
import { boot, gate, log, SpyBackend, until } from './support';

const CATCH_UP = { catchUp: '6h' } as const;

/** Runs the tick at `TICK` and stops the instance. Returns the job, without that run and its events. */
async function afterFirstTick(options: OncePerTickOptions, backend: LockBackend = memoryBackend(), schedule = DAILY) {
  const jobs = fleet(schedule, options, backend);
  const { stop } = await jobs.deploy(-SECOND);
  await advanceTo(SECOND);
  await stop();
  expect(jobs.runs.splice(0)).toEqual([0]);
  events.length = 0;
  return jobs;
}

describe('a missed tick', () => {
  it.each([2 * SECOND, 5 * HOUR])(
    'runs once if three instances start %d ms late, and so does the next',
    async (late) => {
      const jobs = await afterFirstTick(CATCH_UP);
      await jobs.deploy(DAY + late, 3);
      await advanceTo(DAY + late + MINUTE);
      await jobs.deploy(DAY + late + MINUTE);
      await advanceTo(2 * DAY + MINUTE);
      expect([jobs.runs, log.warnings, log.errors]).toEqual([[DAY + late + BOOT_DELAY, 2 * DAY], [], []]);
      expect(events[0]).toMatchObject({ scheduledAt: TICK + DAY, outcome: 'succeeded' });
      expect(log.messages.filter((text) => text.includes('catches up'))).toEqual([
        'Job.send catches up its tick of 2027-03-02T03:00:00.000Z.',
      ]);
    },
  );

  it('is only the latest one, and the others are logged', async () => {
    const clock = new FakeClock();
    const jobs = await afterFirstTick(CATCH_UP, memoryBackend({ clock }));
    await clock.advance(20 * DAY);
    await jobs.deploy(20 * DAY + HOUR);
    await advanceTo(20 * DAY + HOUR + MINUTE);
    expect([jobs.runs, events]).toMatchObject([[20 * DAY + HOUR + BOOT_DELAY], [{ scheduledAt: TICK + 20 * DAY }]]);
    expect(log.warnings).toEqual([expect.stringMatching(/missed its ticks from 2027-03-02T03.* to 2027-03-21T03/)]);
  });

  it('of a yearly job is found', async () => {
    const jobs = await afterFirstTick({ catchUp: '60d' }, memoryBackend(), Cron('0 3 1 3 *', { timeZone: 'UTC' }));
    await jobs.deploy((366 + 50) * DAY);
    await advanceTo((366 + 50) * DAY + MINUTE);
    expect([jobs.runs.length, events[0]!.scheduledAt]).toEqual([1, TICK + 366 * DAY]);
  });

  it.each([
    ['was running', -HOUR],
    ['has started meanwhile', HOUR],
  ])('runs when the store returns to an instance that %s', async (_, start) => {
    const store = unreliable();
    const jobs = await afterFirstTick(CATCH_UP, store.backend);
    store.goDown();
    await jobs.deploy(DAY + start);
    await advanceTo(DAY + start + 70 * MINUTE);
    store.comeUp();
    await advanceTo(DAY + 3 * HOUR);
    expect([jobs.runs.length, outcomes()]).toEqual([1, ['succeeded']]);
  });

  it.each([CATCH_UP, {}])('is logged and published if it is found too late, with %j', async (options) => {
    const jobs = await afterFirstTick(options);
    await jobs.deploy(DAY + 7 * HOUR);
    expect([jobs.runs, events]).toMatchObject([[], [{ scheduledAt: TICK + DAY, outcome: 'missed' }]]);
    expect(log.warnings).toEqual([expect.stringContaining('Job.send has missed its tick of 2027-03-02T03:00:00.000Z')]);
  });

  it('of a frequent job without the option costs no request', async () => {
    const backend = memoryBackend();
    const jobs = await afterFirstTick({}, backend, Cron('*/5 * * * *'));
    const recall = jest.spyOn(backend, 'recall');
    await jobs.deploy(6 * MINUTE);
    expect([recall.mock.calls, log.warnings]).toEqual([[], []]);
  });

  it('is not reported if another instance records it just after the boot', async () => {
    const jobs = await afterFirstTick({});
    const late = (await jobs.start()).get(jobs.Job);
    await jobs.deploy(DAY + 1);
    await late.send();
    await advanceTo(DAY + MINUTE);
    expect([jobs.runs, log.warnings]).toEqual([[DAY + 1], []]);
  });

  it.each([false, true])(
    'does not replace the next tick, even if it still runs then; takeover: %p',
    async (takeover) => {
      const jobs = await afterFirstTick({ catchUp: '2d', takeover });
      const run = holdNextRun(jobs);
      await jobs.deploy(2 * DAY - MINUTE);
      await advanceTo(2 * DAY + MINUTE);
      run.finish();
      await advanceTo(2 * DAY + 2 * MINUTE);
      await until(() => events.length === 2);
      expect(events).toMatchObject([1, 2].map((day) => ({ scheduledAt: TICK + day * DAY, outcome: 'succeeded' })));
    },
  );
});

describe('nothing is repeated or reported', () => {
  afterEach(() => expect(log.errors).toEqual([]));

  it('by the first deployment', async () => {
    const jobs = fleet(DAILY, CATCH_UP);
    await jobs.deploy(MINUTE);
    await advanceTo(HOUR);
    expect([jobs.runs, log.warnings]).toEqual([[], []]);
  });

  it.each([
    ['adds the option', DAILY],
    ['moves the job', Cron('0 4 * * *', { timeZone: 'UTC' })],
  ])('by a deployment that %s', async (_, schedule) => {
    const backend = memoryBackend();
    await afterFirstTick({}, backend);
    const jobs = fleet(schedule, CATCH_UP, backend);
    await jobs.deploy(2 * HOUR);
    await advanceTo(3 * HOUR);
    expect([jobs.runs, log.warnings]).toEqual([[], []]);
  });

  it.each<[string, MethodDecorator, object[]]>([
    ['a script without ScheduleModule', DAILY, []],
    ['cronJobs: false', DAILY, [ScheduleModule.forRoot({ cronJobs: false })]],
    ['a disabled job', Cron('0 3 * * *', { timeZone: 'UTC', disabled: true }), [ScheduleModule.forRoot()]],
  ])('by %s', async (_, schedule, imports) => {
    const backend = memoryBackend();
    await afterFirstTick(CATCH_UP, backend);
    const jobs = fleet(schedule, CATCH_UP, backend);
    jest.setSystemTime(TICK + DAY + HOUR);
    await jobs.start(...imports);
    await advanceTo(DAY + 2 * HOUR);
    expect([jobs.runs, log.warnings]).toEqual([[], []]);
  });

  it('by a job that the application stops at boot', async () => {
    const backend = memoryBackend();
    const jobs = await afterFirstTick(CATCH_UP, backend, Cron('0 3 * * *', { timeZone: 'UTC', name: 'report' }));
    @Module({ imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })], providers: [jobs.Job] })
    class App {
      constructor(private readonly registry: SchedulerRegistry) {}
      onApplicationBootstrap = () => this.registry.getCronJob('report').stop();
    }
    jest.setSystemTime(TICK + DAY + HOUR);
    await boot(App);
    await advanceTo(DAY + 2 * HOUR);
    expect(jobs.runs).toEqual([]);
  });
});

it('a store that returns without its data repeats nothing after five minutes', async () => {
  const inner = memoryBackend();
  const store = unreliable(inner);
  const jobs = await afterFirstTick(CATCH_UP, store.backend);
  await jobs.deploy(DAY - MINUTE);
  store.goDown();
  await advanceTo(DAY + 6 * MINUTE);
  await inner.forget!('nestlock:report');
  store.comeUp();
  await advanceTo(DAY + HOUR);
  expect([jobs.runs, outcomes()]).toEqual([[], ['missed']]);
  expect(log.warnings.at(-1)).toContain('the store has no record of an earlier tick');
});

it.each([false, true])('a failed run stays due only with takeover: %p', async (takeover) => {
  const jobs = await afterFirstTick({ ...CATCH_UP, takeover });
  jobs.work = fail;
  const { stop } = await jobs.deploy(DAY - MINUTE);
  await advanceTo(DAY + MINUTE);
  await stop();
  await jobs.deploy(DAY + HOUR);
  await advanceTo(DAY + HOUR + MINUTE);
  expect(jobs.runs).toEqual(takeover ? [DAY, DAY + HOUR + BOOT_DELAY] : [DAY]);
  if (takeover) expect(log.errors.at(-1)).toMatch(/^Job.send has failed to catch up: Error: failed\n +at /);
});

describe('a boot during a run with takeover', () => {
  async function bootDuringRun(end?: () => void, backend = memoryBackend()) {
    const jobs = await afterFirstTick({ takeover: true }, backend);
    const run = holdNextRun(jobs, end);
    await jobs.deploy(DAY - MINUTE);
    await advanceTo(DAY + MINUTE);
    await jobs.deploy(DAY + MINUTE);
    await advanceTo(DAY + 2 * MINUTE);
    const during = [...log.warnings];
    run.finish();
    await until(() => events.length > 0);
    await advanceTo(DAY + 3 * MINUTE);
    return during;
  }

  it('reports nothing', async () => {
    expect([await bootDuringRun(), log.warnings, outcomes()]).toEqual([[], [], ['succeeded']]);
  });

  it('reports the tick after the run has failed', async () => {
    expect([await bootDuringRun(fail), outcomes()]).toEqual([[], ['failed', 'missed']]);
    expect(log.warnings).toEqual([expect.stringContaining('start it manually')]);
  });

  it('advises no manual start if the store cannot show its locks', async () => {
    const during = await bootDuringRun(undefined, Object.assign(memoryBackend(), { inspect: undefined }));
    expect(during).toEqual([expect.stringMatching(/no record of a run. The run may still be in progress[^.]*.$/)]);
  });
});

it.each([3_600, MINUTE - 1])('catchUp: %p is refused, with both readings', (catchUp) => {
  expect(() => fleet(DAILY, { catchUp })).toThrow(
    `Expected "catchUp" to have an unambiguous unit, got ${catchUp}. ` +
      `Write "${catchUp}ms" for milliseconds, or "${catchUp}s" for seconds.`,
  );
});

it.each([MINUTE, '30s', '3600ms', '3600s'])('catchUp: %p is accepted', (catchUp) => {
  expect(() => fleet(DAILY, { catchUp })).not.toThrow();
});

describe('a catch-up', () => {
  it('starts after the last hook of the boot, and does not delay the boot', async () => {
    const backend = memoryBackend();
    const jobs = await afterFirstTick(CATCH_UP, backend);
    const [isBooting, mayBoot, run] = [gate(), gate(), holdNextRun(jobs)];
    @Module({ imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })], providers: [jobs.Job] })
    class App {
      onApplicationBootstrap = () => (isBooting.open(), mayBoot.passed);
    }
    jest.setSystemTime(TICK + DAY + HOUR);
    const booted = boot(App);
    await isBooting.passed;
    await advanceTo(DAY + HOUR + MINUTE);
    const early = [...jobs.runs];
    mayBoot.open();
    await booted;
    await advanceTo(DAY + HOUR + 2 * MINUTE);
    await run.started;
    run.finish();
    expect(early).toEqual([]);
  });

  it('passes through the other decorators, once, even if they delay the call and the class has two instances', async () => {
    const calls: number[] = [];
    const Monitor: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as () => unknown;
      descriptor.value = function (this: object): void {
        calls.push(Date.now() - TICK);
        setImmediate(() => method.call(this));
      };
    };
    const backend = memoryBackend();
    await afterFirstTick(CATCH_UP, backend);
    const monitored = fleet(applyDecorators(Monitor, DAILY), CATCH_UP, backend);
    @Module({ providers: [monitored.Job] })
    class Again {}
    await monitored.deploy(DAY + HOUR, 1, Again);
    await advanceTo(DAY + HOUR + BOOT_DELAY);
    await until(() => events.length > 0);
    await monitored.deploy(DAY + 2 * HOUR);
    await advanceTo(DAY + 3 * HOUR);
    expect([calls, monitored.runs]).toEqual([[DAY + HOUR + BOOT_DELAY], [DAY + HOUR + BOOT_DELAY]]);
    expect(events).toMatchObject([{ scheduledAt: TICK + DAY, outcome: 'succeeded' }]);
  });

  it('is left to the server by a script that exits within ten seconds', async () => {
    const jobs = await afterFirstTick(CATCH_UP);
    const script = await jobs.deploy(DAY + MINUTE);
    await advanceTo(DAY + MINUTE + 10 * SECOND);
    await script.stop();
    await jobs.deploy(DAY + HOUR);
    await advanceTo(DAY + HOUR + 15 * SECOND);
    expect([jobs.runs, log.warnings]).toEqual([[DAY + HOUR + BOOT_DELAY], []]);
  });

  it('starts sooner near the end of its window', async () => {
    const jobs = await afterFirstTick(CATCH_UP);
    await jobs.deploy(DAY + 6 * HOUR - 4 * SECOND);
    await advanceTo(DAY + 7 * HOUR);
    expect(jobs.runs).toEqual([DAY + 6 * HOUR - 2 * SECOND]);
  });

  it('starts at once with a backend of nestlock/testing', async () => {
    const jobs = await afterFirstTick(CATCH_UP, new TestLockBackend());
    await jobs.deploy(DAY + HOUR);
    await until(() => jobs.runs.length === 1);
    expect(jobs.runs).toEqual([DAY + HOUR]);
  });

  it('waits for initialDelay', async () => {
    const backend = memoryBackend();
    await afterFirstTick(CATCH_UP, backend);
    const jobs = fleet(Cron('0 3 * * *', { timeZone: 'UTC', initialDelay: 10 * MINUTE }), CATCH_UP, backend);
    await jobs.deploy(DAY + HOUR);
    await advanceTo(DAY + 2 * HOUR);
    expect(jobs.runs).toEqual([DAY + HOUR + 10 * MINUTE]);
  });
});

it.each<[string, MethodDecorator, OncePerTickOptions, LockBackend]>([
  ['@Interval', Interval(HOUR), {}, memoryBackend()],
  ['period', DAILY, { period: '1d' }, memoryBackend()],
  ['no schedule', applyDecorators(), {}, memoryBackend()],
  ['a store without records', DAILY, {}, new SpyBackend()],
])('the boot fails and names the job, with %s', async (_, schedule, options, backend) => {
  const start = fleet(schedule, { ...CATCH_UP, ...options }, backend).start();
  await expect(start).rejects.toThrow(/^The option "catchUp" of Job\.send (needs @Cron|cannot be used)/);
});
