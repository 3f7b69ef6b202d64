import { applyDecorators, Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import {
  DistributedLock,
  type DistributedLockOptions,
  type LockBackend,
  LockModule,
  LockService,
  memoryBackend,
  OncePerTick,
} from 'nestlock';
import { arrange, boot, errorOf, log, type Position, POSITIONS, until, withBackend } from './support';

/** Creates a provider whose jobs have the lock decorator at `position`. */
function jobsAt(position: Position) {
  const decorate = (name: string, other: MethodDecorator) =>
    arrange(position, DistributedLock({ key: `${name}:${position}`, onBusy: 'skip', minHold: 0 }), other);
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

describe('a scheduled method with @DistributedLock', () => {
  const [DAILY, IRREGULAR, MINUTELY] = [Cron('0 3 * * *'), Cron('0 3,4 * * *'), Interval(60_000)];

  function start(...decorators: MethodDecorator[]) {
    class Job {
      @applyDecorators(...decorators.reverse())
      async send() {}
    }
    return boot({ imports: [withBackend().locks, withBackend({ instance: 'other' }).locks], providers: [Job] });
  }

  const lock = (options: DistributedLockOptions = {}) => DistributedLock('report', options) as MethodDecorator;

  it.each(POSITIONS)('%s @Cron is refused, with the line to write', async (position) => {
    await expect(start(...arrange(position, lock(), DAILY))).rejects.toThrow(
      /^Job\.send is scheduled.* add @OncePerTick\('report:Job\.send'\) above/,
    );
  });

  it.each<[DistributedLockOptions, RegExp]>([
    [{}, /every instance waits for its lock.* set a "waitTimeout" above 0/],
    [{ onBusy: 'throw' }, /every instance waits for its lock/],
    [{ ttl: '1m' }, /@OncePerTick\('report:Job\.send', \{ ttl: '1m' \}\)/],
    [{ instance: 'other' }, /@OncePerTick\('report:Job\.send', \{ instance: 'other' \}\)/],
    [{ onBusy: 'skip' }, /a short run is repeated .* remove "onBusy" .* minHold: 0/],
    [{ onBusy: () => undefined }, /a short run is repeated/],
    [{ waitTimeout: 0 }, /a short run is repeated .* minHold: 0/],
    [{ onBusy: 'skip', waitTimeout: '0s' }, /a short run is repeated/],
    [{ once: '1d' }, /ticks are dropped, because "once" \(86400000 ms\).* halve "once"/],
    [{ onBusy: 'skip', minHold: '1d' }, /ticks are dropped, because "minHold" \(86400000 ms\).* halve "minHold"/],
  ])('and @Cron is refused with %p', async (options, text) => {
    const error = await errorOf(start(DAILY, lock(options)));
    expect(error).toMatchObject({ code: 'LOCK_CONFIG', message: expect.stringMatching(text) });
    expect(error.message).toMatch(/^Job\.send is scheduled.*@OncePerTick\('report:Job\.send'/);
  });

  it('and @Cron is refused with a key function, or below a shared lock', async () => {
    const computed = DistributedLock(() => 'report') as MethodDecorator;
    await expect(start(DAILY, computed)).rejects.toThrow('add @OncePerTick(newKey) above');

    const shared = DistributedLock('data', { mode: 'shared' }) as MethodDecorator;
    await expect(start(DAILY, shared, lock())).rejects.toThrow("@OncePerTick('report:Job.send')");
  });

  it.each<[DistributedLockOptions, MethodDecorator, RegExp]>([
    [{}, MINUTELY, /every instance waits for its lock/],
    [{ onBusy: 'skip' }, MINUTELY, /a short run is repeated/],
    [{ onBusy: 'skip', minHold: '1m' }, MINUTELY, /ticks are dropped, because "minHold"/],
    [{ once: '30s' }, MINUTELY, /more than once per interval/],
    [{ onBusy: 'skip', minHold: '5s' }, MINUTELY, /more than once per interval/],
    [{ mode: 'shared' }, DAILY, /every instance waits for its lock/],
    [{ permits: 2 }, DAILY, /every instance waits for its lock/],
    [{ once: '12h' }, IRREGULAR, /ticks are dropped, .* the 3600000 ms between them/],
    [
      { once: '12h', waitTimeout: Infinity },
      DAILY,
      /queue up.*@OncePerTick\('report:Job\.send', \{ takeover: true \}\)/,
    ],
  ])('starts with one warning that recommends @OncePerTick: %p', async (options, schedule, text) => {
    await start(schedule, lock(options));
    expect(log.warnings).toEqual([expect.stringMatching(text)]);
    expect(log.warnings[0]).toMatch(/^Job\.send is scheduled.*@OncePerTick\('report:Job\.send'/);
  });

  it.each<[DistributedLockOptions, MethodDecorator]>([
    [{ once: '1h' }, DAILY],
    [{ once: '12h', waitTimeout: '3h' }, DAILY],
    [{ onBusy: 'skip', minHold: '5s' }, DAILY],
    [{ onBusy: 'skip', minHold: 0 }, DAILY],
    [{ onBusy: 'skip', permits: 2 }, DAILY],
    [{ waitTimeout: 0, minHold: 0 }, DAILY],
    [{ waitTimeout: '10s' }, DAILY],
    [{ waitTimeout: Infinity }, DAILY],
    [{ once: '57s' }, MINUTELY],
    [{ once: '1d' }, Cron('0 0 1 1 *')], // `cron` finds no tick that is more than eight years ahead
    [{ once: '1h' }, Cron('0 0,12 29 2 *')],
    [{}, Timeout(60_000)],
  ])('starts without a warning: %p', async (options, schedule) => {
    await start(schedule, lock(options));
    expect(log.warnings).toEqual([]);
  });

  it.each<[string, unknown]>([
    ['@OncePerTick', OncePerTick('job')],
    ['a lock with "once"', DistributedLock('job', { once: '12h' })],
    ['a "once" of a whole period whose key is a function', DistributedLock(() => 'job', { once: '1d' })],
  ])('starts without a warning beside %s', async (_, other) => {
    await start(DAILY, other as MethodDecorator, lock());
    await start(DAILY, lock(), other as MethodDecorator);
    expect(log.warnings).toEqual([]);
  });
});

describe('an option that the backend does not support', () => {
  function start(options: DistributedLockOptions, features: Partial<LockBackend>) {
    class Service {
      @Cron('0 3 * * *')
      @DistributedLock('report', { waitTimeout: '1s', ...options })
      async job() {}

      @DistributedLock('order', options)
      async method() {}
    }
    const backend = Object.assign(memoryBackend(), { transactional: true }, features);
    return boot({ imports: [LockModule.forRoot({ backend })], providers: [Service] });
  }

  async function mistakesOf(options: DistributedLockOptions, features: Partial<LockBackend>): Promise<string[]> {
    const { message } = (await errorOf(start(options, features))) as Error;
    return message.split('\n').slice(1);
  }

  it.each<[DistributedLockOptions, Partial<LockBackend>, string]>([
    [{ minHold: '5s' }, {}, '"minHold" cannot be used'],
    [{ confirmRelease: false }, {}, '"confirmRelease: false" cannot be used'],
    [{ mode: 'shared' }, { name: 'postgres' }, 'shared lock'],
    [{ permits: 2 }, { name: 'mysql' }, 'shared lock'],
    [{ mode: 'shared' }, { name: 'mysql', attempts: 5 }, 'shared lock'],
  ])('%p with %p is refused for each method', async (options, features, text) => {
    expect(await mistakesOf(options, features)).toEqual([
      expect.stringMatching(`^1. Service.job cannot run: .*${text}`),
      expect.stringMatching(`^2. Service.method cannot run: .*${text}`),
    ]);
  });

  it('recommends @OncePerTick only for the scheduled method', async () => {
    const mistakes = await mistakesOf({ minHold: '5s' }, {});
    expect(mistakes.map((text) => /@OncePerTick\('report:\w+\.\w+'\)/.test(text))).toEqual([true, false]);
  });

  it('does not include a shared lock on MariaDB', async () => {
    await start({ mode: 'shared' }, { name: 'mysql' });
    expect(log.warnings).toEqual([]);
  });
});
