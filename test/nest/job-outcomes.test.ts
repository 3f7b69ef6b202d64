// What happens to a tick of `@OncePerTick` in an outage, in a shutdown and in a direct call, and what the operator is told.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { applyDecorators, Controller, Get, Module } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule, LockService, LockUnavailableError, memoryBackend, OncePerTick } from 'nestlock';
import { attachLocks, faultyBackend, LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { advanceTo, BOOT_DELAY, DAILY, DAY, events, fail, fleet, holdNextRun, HOUR, MINUTE } from './job-fleet';
import { outcomes, SECOND, TICK, unreliable } from './job-fleet';
import { errorOf, gate, log, serve, SpyBackend, until } from './support';

/** Returns a module whose `onModuleDestroy` waits until the test calls `finish()`. */
function slowShutdown() {
  const [started, finish] = [gate(), gate()];
  @Module({})
  class Slow {
    onModuleDestroy = () => (started.open(), finish.passed);
  }
  return { Slow, started: started.passed, finish: finish.open };
}

describe('in an outage', () => {
  it.each([
    ['@Cron', DAILY, {}],
    ['@Cron and takeover', DAILY, { takeover: true }],
    ['@Interval', Interval(HOUR), {}],
  ])('a job with %s runs once when the store returns', async (_, schedule, options) => {
    const store = unreliable();
    const jobs = fleet(schedule, options, store.backend);
    await jobs.deploy(-HOUR, 3);
    await advanceTo(-1);
    store.goDown();
    await advanceTo(4 * MINUTE);
    expect([jobs.runs, events]).toEqual([[], []]);
    expect(log.warnings).toEqual(Array(3).fill(expect.stringContaining('is retried until 2027-03-01T03:05:00.000Z')));
    store.comeUp();
    await advanceTo(4 * MINUTE + 10 * SECOND);
    await until(() => events.length === 3);
    expect([jobs.runs.length, outcomes(), log.errors]).toEqual([1, ['skipped', 'skipped', 'succeeded'], []]);
    expect(log.messages).toContain('Job.send catches up its tick of 2027-03-01T03:00:00.000Z.');
  });

  it('a job is missed after five minutes, with a warning and an event', async () => {
    const store = unreliable();
    const jobs = fleet(DAILY, {}, store.backend);
    await jobs.deploy(-HOUR);
    store.goDown();
    await advanceTo(5 * MINUTE);
    store.comeUp();
    await advanceTo(HOUR);
    expect([jobs.runs, events]).toMatchObject([[], [{ outcome: 'missed', error: { code: 'LOCK_UNAVAILABLE' } }]]);
    expect(log.warnings.at(-1)).toMatch(/^Job.send has not run its tick of 2027-03-01T03:00:00.000Z.*store is down/);
  });

  it('a retry ends at the next tick', async () => {
    const store = unreliable();
    const jobs = fleet(Cron('0 * * * * *'), {}, store.backend);
    await jobs.deploy(-SECOND);
    store.goDown();
    await advanceTo(MINUTE - 1);
    store.comeUp();
    await advanceTo(90 * SECOND);
    expect([jobs.runs, outcomes()]).toEqual([[MINUTE], ['missed', 'succeeded']]);
  });

  it('a retry waits for the lock that its own failed request has left in the store', async () => {
    const inner = memoryBackend();
    const store = unreliable(inner);
    const jobs = fleet(DAILY, {}, store.backend);
    await jobs.deploy(-HOUR, 2);
    store.faults.acquire = { lose: 'reply' };
    await advanceTo(0);
    store.comeUp();
    await advanceTo(MINUTE);
    expect([jobs.runs, await inner.free!('nestlock:report')]).toEqual([[], true]);
    await advanceTo(2 * MINUTE);
    expect(jobs.runs).toHaveLength(1);
  });

  it('a job that has started is not retried', async () => {
    const jobs = fleet(DAILY, { takeover: true });
    jobs.work = () => Promise.reject(new LockUnavailableError('of another lock'));
    await jobs.deploy(-HOUR);
    await advanceTo(HOUR);
    expect([jobs.runs, outcomes()]).toEqual([[0], ['failed']]);
  });

  it('a tick that was recorded, but lost its lock before the reply, is reported as missed', async () => {
    const backend = memoryBackend();
    const remember = backend.remember!.bind(backend);
    jest.spyOn(backend, 'remember').mockImplementationOnce(async (...args) => {
      await remember(...args);
      await backend.free!('nestlock:report');
      throw new LockUnavailableError('timeout');
    });
    const jobs = fleet(DAILY, {}, backend);
    await jobs.deploy(-HOUR);
    await advanceTo(MINUTE);
    expect([jobs.runs, outcomes()]).toEqual([[], ['missed']]);
    expect(log.warnings.at(-1)).toContain('the store failed while it recorded the tick');
  });

  it('a shutdown ends the retries at once', async () => {
    const [store, shutdown] = [unreliable(), slowShutdown()];
    const jobs = fleet(DAILY, {}, store.backend);
    const { stop } = await jobs.deploy(-HOUR, 1, shutdown.Slow);
    store.goDown();
    await advanceTo(MINUTE);
    const stopped = stop();
    await shutdown.started;
    store.comeUp();
    await advanceTo(2 * MINUTE);
    shutdown.finish();
    await stopped;
    expect([jobs.runs, outcomes()]).toEqual([[], ['missed']]);
  });

  it('a route responds with 503 instead of waiting', async () => {
    jest.useRealTimers();
    @Controller()
    class Job {
      @Get()
      @OncePerTick('report', { period: '1h' })
      async send() {}
    }
    const store = unreliable();
    const { url } = await serve({ imports: [LockModule.forRoot({ backend: store.backend })], controllers: [Job] });
    store.goDown();
    expect((await fetch(url, { signal: AbortSignal.timeout(60_000) })).status).toBe(503);
  });
});

describe('an instance that is shutting down', () => {
  async function draining(jobs: ReturnType<typeof fleet>, tick = 0) {
    const shutdown = slowShutdown();
    const stopped = (await jobs.deploy(tick - MINUTE, 1, shutdown.Slow)).stop();
    await shutdown.started;
    return () => (shutdown.finish(), stopped);
  }

  it('lets an instance that fires later run the tick', async () => {
    const jobs = fleet(DAILY);
    const finish = await draining(jobs);
    const healthy = (await jobs.start()).get(jobs.Job);
    await advanceTo(0);
    const result = await healthy.send();
    await advanceTo(10 * SECOND);
    await finish();
    expect([result, outcomes()]).toEqual(['sent', ['skipped', 'succeeded']]);
  });

  it('runs the tick if no other instance does', async () => {
    const jobs = fleet(DAILY);
    const finish = await draining(jobs);
    await advanceTo(10 * SECOND);
    await finish();
    expect(outcomes()).toEqual(['succeeded']);
  });

  it('reports the tick before the shutdown ends', async () => {
    const finish = await draining(fleet(DAILY));
    await advanceTo(0);
    await finish();
    expect([outcomes(), log.errors]).toEqual([['missed'], []]);
    expect(log.warnings).toEqual([expect.stringMatching(/has not run its tick .* is shutting down/)]);
  });

  it('leaves the tick to its successor with catchUp', async () => {
    const jobs = fleet(DAILY, { catchUp: '6h' });
    const first = await jobs.deploy(-MINUTE);
    await advanceTo(MINUTE);
    await first.stop();
    const finish = await draining(jobs, DAY);
    await advanceTo(DAY + 10 * SECOND);
    await finish();
    await jobs.deploy(DAY + MINUTE);
    await advanceTo(DAY + 2 * MINUTE);
    expect(jobs.runs).toEqual([0, DAY + MINUTE + BOOT_DELAY]);
  });
});

describe('nestlock:job', () => {
  it('has the key, the time, the duration and the error', async () => {
    const jobs = fleet(DAILY);
    jobs.work = fail;
    await jobs.deploy(-HOUR);
    await advanceTo(MINUTE);
    const expected = {
      key: 'nestlock:report',
      name: 'report',
      backend: 'memory',
      scheduledAt: TICK,
      outcome: 'failed',
    };
    expect(events).toEqual([{ ...expected, duration: expect.any(Number), error: new Error('failed') }]);
    expect(events[0]!.duration).toBeGreaterThan(0);
    expect(JSON.parse(JSON.stringify(events[0]))).toMatchObject({ error: 'Error: failed' });
  });

  const withMarkers = () => Object.assign(memoryBackend(), { recall: undefined, remember: undefined });

  it.each([
    ['records', memoryBackend],
    ['markers', withMarkers],
  ])('tells a healthy fleet from a hung job, and traces no error, on a store with %s', async (_, backend) => {
    const onError = jest.fn();
    subscribe('tracing:nestlock:acquire:error', onError);
    const jobs = fleet(DAILY, {}, backend());
    await jobs.deploy(-HOUR, 3);
    const run = holdNextRun(jobs);
    await advanceTo(MINUTE);
    const [during, warnings] = [outcomes(), [...log.warnings]];
    events.length = 0;
    await advanceTo(DAY + MINUTE);
    await until(() => events.length === 3);
    run.finish();
    await until(() => events.length === 4);
    unsubscribe('tracing:nestlock:acquire:error', onError);
    expect([during, warnings]).toEqual([['skipped', 'skipped'], []]);
    expect(outcomes()).toEqual(['overlapped', 'overlapped', 'overlapped', 'succeeded']);
    expect(log.warnings).toEqual(Array(3).fill(expect.stringContaining('an earlier run has held its lock')));
    expect(onError).not.toHaveBeenCalled();
  });

  it("keeps a frequent job's marker for 15 s after the next tick, for an instance behind a burst", async () => {
    const backend = withMarkers();
    const acquire = jest.spyOn(backend, 'acquire');
    const jobs = fleet(Cron('* * * * * *'), {}, backend);
    await (await jobs.start()).get(jobs.Job).at(0);

    const marker = acquire.mock.calls.find(([{ key }]) => key.includes('@'));
    expect(marker?.[0].minHold).toBe(16_000);
  });

  it('reports a skip if the winner records the tick late', async () => {
    const backend = faultyBackend(memoryBackend(), {});
    const [remember, recorded] = [backend.remember!.bind(backend), gate()];
    jest.spyOn(backend, 'remember').mockImplementation((...args) => recorded.passed.then(() => remember(...args)));
    await fleet(DAILY, {}, backend).deploy(-HOUR, 2);
    await advanceTo(0);
    recorded.open();
    await advanceTo(MINUTE);
    expect(outcomes()).toEqual(['skipped', 'succeeded']);
  });

  it('reports a skip on a store that cannot tell', async () => {
    const jobs = fleet(DAILY, {}, new SpyBackend());
    await jobs.deploy(-HOUR, 2);
    const run = holdNextRun(jobs);
    await advanceTo(MINUTE);
    await until(() => events.length === 1);
    run.finish();
    expect(outcomes()).toEqual(['skipped']);
  });
});

it('once publishes its error if it cannot read its record', async () => {
  const store = unreliable();
  const locks = new LockService({ backend: store.backend });
  const onError = jest.fn();
  subscribe('tracing:nestlock:acquire:error', onError);
  store.goDown();
  const error = await errorOf(locks.once('invoice', () => 1, { remember: '1d', label: 'invoices' }));
  unsubscribe('tracing:nestlock:acquire:error', onError);
  expect(onError.mock.calls).toMatchObject([[{ keys: ['invoice'], name: 'invoices', error }, expect.anything()]]);
});

describe('a direct call that is skipped', () => {
  const WARNING = /^A direct call of Job.send was skipped, .* locks.run\("report", …\)/;

  it.each(['has fired the tick', 'has booted after the tick', 'has no scheduler', 'has its cron jobs disabled'])(
    'causes a warning on an instance that %s',
    async (which) => {
      const jobs = fleet(DAILY);
      let [app] = (await jobs.deploy(-HOUR)).apps;
      if (which === 'has no scheduler') app = await jobs.start();
      if (which.includes('disabled')) app = await jobs.start(ScheduleModule.forRoot({ cronJobs: false }));
      await advanceTo(MINUTE);
      if (which.includes('booted')) [app] = (await jobs.deploy(MINUTE)).apps;
      expect(log.warnings).toEqual([]);
      expect([await app!.get(jobs.Job).send(), log.warnings]).toEqual([undefined, [expect.stringMatching(WARNING)]]);
    },
  );

  it('causes a warning between ticks, if a run is in progress', async () => {
    const jobs = fleet(DAILY);
    const [app] = (await jobs.deploy(-HOUR)).apps;
    const run = holdNextRun(jobs);
    await advanceTo(HOUR);
    await app!.get(jobs.Job).send();
    run.finish();
    expect(log.warnings).toEqual([expect.stringMatching(WARNING)]);
  });

  it('publishes no second event for its tick, and is not retried', async () => {
    const store = unreliable();
    const jobs = fleet(DAILY, {}, store.backend);
    const job = (await jobs.deploy(-HOUR)).apps[0]!.get(jobs.Job);
    await advanceTo(MINUTE);
    await job.send();
    store.goDown();
    await expect(job.send()).rejects.toThrow(LockUnavailableError);
    expect(outcomes()).toEqual(['succeeded']);
  });
});

describe('with nestlock/testing', () => {
  describe.each<[string, MethodDecorator, object]>([
    ['@Cron', DAILY, {}],
    ['@Interval', Interval(MINUTE), {}],
    ['period', applyDecorators(), { period: '1h' }],
  ])('direct calls of a job with %s run', (_, schedule, options) => {
    it.each([false, true])('at any time of day; scheduler: %p', async (hasScheduler) => {
      const jobs = fleet(schedule, options, new TestLockBackend());
      for (const time of [SECOND, 2 * HOUR, DAY + SECOND]) {
        jest.setSystemTime(TICK + time);
        const app = await (hasScheduler ? jobs.start(ScheduleModule.forRoot()) : jobs.start());
        expect([await app.get(jobs.Job).send(), await app.get(jobs.Job).send()]).toEqual(['sent', 'sent']);
        await app.close();
      }
    });

    it('without a boot, and on an object that Nest did not create', async () => {
      const { Job, runs } = fleet(schedule, options);
      const module = await Test.createTestingModule({
        imports: [LockTestingModule.forRoot()],
        providers: [Job],
      }).compile();
      const locks = new LockService({ backend: memoryBackend() });
      for (const job of [module.get(Job), attachLocks(new Job(locks), locks)])
        for (const ms of [0, 1]) await job.at(ms);
      expect(runs).toHaveLength(4);
    });
  });

  it.each([
    ['@Cron', DAILY],
    ['@Interval', Interval(HOUR)],
  ])('the schedulers of two applications run a tick of %s once', async (_, schedule) => {
    const jobs = fleet(schedule, {}, new TestLockBackend());
    await jobs.deploy(-HOUR, 2);
    await advanceTo(MINUTE);
    expect([jobs.runs, outcomes()]).toEqual([[0], ['skipped', 'succeeded']]);
  });

  it('a direct call runs just after a tick', async () => {
    jest.useRealTimers();
    const jobs = fleet(Cron('*/4 * * * * *'), {}, new TestLockBackend());
    const app = await jobs.start(ScheduleModule.forRoot());
    await until(() => events.length > 0);
    expect(await app.get(jobs.Job).send()).toBe('sent');
  });

  it('attachLocks does not change a job whose store may be shared', async () => {
    const { Job, runs } = fleet(DAILY);
    const locks = new LockService({ backend: Object.assign(faultyBackend(memoryBackend(), {}), { name: 'redis' }) });
    for (const ms of [0, 1]) await attachLocks(new Job(locks), locks).at(ms);
    expect(runs).toEqual([0]);
  });
});
