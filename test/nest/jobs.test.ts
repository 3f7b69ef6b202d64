import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import {
  DistributedLock,
  type DistributedLockOptions,
  type LockBackend,
  LockModule,
  LockService,
  memoryBackend,
} from 'nestlock';
import { arrange, boot, log, type Position, POSITIONS, until, withBackend } from './support';

/** Creates a provider whose jobs have the lock decorator at `position`. */
function jobsAt(position: Position) {
  const decorate = (name: string, other: MethodDecorator) =>
    arrange(position, DistributedLock({ key: `${name}:${position}`, onBusy: 'skip' }), other);
  const [cronUpper, cronLower] = decorate('cron', Cron('* * * * * *', { name: position }));
  const [intervalUpper, intervalLower] = decorate('interval', Interval(`interval ${position}`, 20));
  const [timeoutUpper, timeoutLower] = decorate('timeout', Timeout(`timeout ${position}`, 20));
  const [eventUpper, eventLower] = decorate('event', OnEvent(position));

  @Injectable()
  class Jobs {
    readonly runs: string[] = [];
    constructor(private readonly locks: LockService) {}

    @cronUpper
    @cronLower
    async cron() {
      this.note();
    }

    @intervalUpper
    @intervalLower
    async interval() {
      this.note();
    }

    @timeoutUpper
    @timeoutLower
    async timeout() {
      this.note();
    }

    @eventUpper
    @eventLower
    async event(payload: string) {
      this.note(payload);
      return payload;
    }

    private note(text = '') {
      this.runs.push(String(this.locks.current()?.keys) + text);
    }
  }
  return Jobs;
}

describe.each(POSITIONS)('with the lock decorator %s', (position) => {
  it('jobs and event handlers stay registered, and are locked', async () => {
    const { backend, locks } = withBackend();
    const Jobs = jobsAt(position);
    const app = await boot({
      imports: [locks, ScheduleModule.forRoot(), EventEmitterModule.forRoot()],
      providers: [Jobs],
    });
    const { runs } = app.get(Jobs);
    app.get(EventEmitter2).emit(position, '!');
    for (const name of ['cron', 'interval', 'timeout']) await until(() => runs.includes(`${name}:${position}`));
    expect(runs).toContain(`event:${position}!`);
    expect(new Set(runs).size).toBe(4); // no job ran without its lock
    expect(backend.acquired(`interval:${position}`).length).toBeGreaterThan(0);
  });

  it("with 'skip', jobs and event handlers do not run while their lock is held elsewhere", async () => {
    const { backend, locks } = withBackend();
    const Jobs = jobsAt(position);
    const app = await boot({
      imports: [locks, ScheduleModule.forRoot(), EventEmitterModule.forRoot()],
      providers: [Jobs],
    });
    const { runs } = app.get(Jobs);
    const jobKeys = ['cron', 'interval'].map((name) => `${name}:${position}`);
    for (const key of [...jobKeys, `event:${position}`]) await backend.holdElsewhere(key);
    runs.length = 0;
    await app.get(SchedulerRegistry).getCronJob(position).fireOnTick();
    const [answer] = (await app.get(EventEmitter2).emitAsync(position, '!')) as unknown[];
    await until(() => backend.asked(jobKeys[1]!).length > 3);
    expect(answer).toBeUndefined();
    expect(runs.filter((run) => !run.startsWith('timeout'))).toEqual([]);
    expect(backend.asked(jobKeys[0]!).every((claim) => !claim.wait)).toBe(true);
  });
});

describe('a scheduled method', () => {
  async function warningsFor(schedule: MethodDecorator, options: DistributedLockOptions, position: Position = 'below') {
    const [upper, lower] = arrange(position, DistributedLock('report', options), schedule);
    class Job {
      @upper
      @lower
      async send() {}
    }
    await boot({ imports: [withBackend().locks, withBackend({ instance: 'other' }).locks], providers: [Job] });
    return log.warnings.splice(0);
  }

  it.each(POSITIONS)('with a bare lock %s causes one warning at boot, with the line to write', async (position) => {
    const warning = /^Job\.send is scheduled.* add @OncePerTick\('report:Job\.send'\) above/;
    const withTtl = /^Job\.send is scheduled.* add @OncePerTick\('report:Job\.send', \{ ttl: '1m' \}\) above/;
    expect(await warningsFor(Cron('0 3 * * *'), {}, position)).toEqual([expect.stringMatching(warning)]);
    expect(await warningsFor(Interval(60_000), { ttl: '1m' }, position)).toEqual([expect.stringMatching(withTtl)]);
  });

  const [DAILY, IRREGULAR, MINUTELY] = [Cron('0 3 * * *'), Cron('0 3,4 * * *'), Interval(60_000)];

  it.each<[DistributedLockOptions, MethodDecorator, RegExp]>([
    [{ onBusy: 'skip' }, DAILY, /a short run is repeated .*@OncePerTick\('report:Job\.send'\).* minHold: 0/],
    [{ onBusy: 'skip', waitTimeout: '0s' }, MINUTELY, /a short run is repeated/],
    [{ onBusy: () => undefined }, DAILY, /a short run is repeated/],
    [{ once: '1d' }, DAILY, /ticks are dropped, because "once" \(86400000 ms\)/],
    [{ once: '12h' }, IRREGULAR, /ticks are dropped, .* the 3600000 ms between them/],
    [{ onBusy: 'skip', minHold: '1m' }, MINUTELY, /ticks are dropped, because "minHold"/],
    [{ once: '30s' }, MINUTELY, /more than once per interval/],
    [{ onBusy: 'skip', minHold: '5s' }, MINUTELY, /more than once per interval/],
    [
      { once: '12h', waitTimeout: Infinity },
      DAILY,
      /queue up.*@OncePerTick\('report:Job\.send', \{ takeover: true \}\)/,
    ],
    [{ instance: 'other' }, DAILY, /@OncePerTick\('report:Job\.send', \{ instance: 'other' \}\)/],
  ])('with %p causes one warning that recommends @OncePerTick', async (options, schedule, text) => {
    const warnings = await warningsFor(schedule, options);
    expect(warnings).toEqual([expect.stringMatching(text)]);
    expect(warnings[0]).toMatch(/^Job\.send is scheduled.*@OncePerTick\('report:Job\.send'/);
  });

  it.each<[DistributedLockOptions, MethodDecorator]>([
    [{ once: '1h' }, DAILY],
    [{ once: '12h', waitTimeout: '3h' }, DAILY],
    [{ onBusy: 'skip', minHold: '5s' }, DAILY],
    [{ onBusy: 'skip', minHold: 0 }, DAILY],
    [{ onBusy: 'skip', permits: 2 }, DAILY],
    [{ onBusy: 'throw' }, DAILY],
    [{ waitTimeout: 0 }, DAILY],
    [{ waitTimeout: Infinity }, DAILY],
    [{ once: '57s' }, MINUTELY],
  ])('with %p causes no warning', async (options, schedule) => {
    expect(await warningsFor(schedule, options)).toEqual([]);
  });

  it('with @Timeout, which has no ticks, causes no warning', async () => {
    expect(await warningsFor(Timeout(60_000), {})).toEqual([]);
  });
});

describe('an option that the backend does not support', () => {
  async function warningsFor(options: DistributedLockOptions, features: Partial<LockBackend>) {
    class Service {
      @Cron('0 3 * * *')
      @DistributedLock('report', { waitTimeout: 0, ...options })
      async job() {}

      @DistributedLock('order', options)
      async method() {}
    }
    const backend = Object.assign(memoryBackend(), { transactional: true }, features);
    await boot({ imports: [LockModule.forRoot({ backend })], providers: [Service] });
    return log.warnings;
  }

  it.each<[DistributedLockOptions, Partial<LockBackend>, string]>([
    [{ minHold: '5s' }, {}, '"minHold" cannot be used'],
    [{ confirmRelease: false }, {}, '"confirmRelease: false" cannot be used'],
    [{ mode: 'shared' }, { name: 'postgres' }, 'shared lock'],
    [{ permits: 2 }, { name: 'mysql' }, 'shared lock'],
    [{ mode: 'shared' }, { name: 'mysql', attempts: 5 }, 'shared lock'],
  ])('%p with %p causes a warning for each method', async (options, features, text) => {
    expect(await warningsFor(options, features)).toEqual(
      ['job', 'method'].map((name) => expect.stringMatching(`^Service.${name} cannot run: .*${text}`) as string),
    );
  });

  it('recommends @OncePerTick only for the scheduled method', async () => {
    const warnings = await warningsFor({ minHold: '5s' }, {});
    expect(warnings.map((text) => /@OncePerTick\('report:\w+\.\w+'\)/.test(text))).toEqual([true, false]);
  });

  it('does not include a shared lock on MariaDB', async () => {
    expect(await warningsFor({ mode: 'shared' }, { name: 'mysql' })).toEqual([]);
  });
});
