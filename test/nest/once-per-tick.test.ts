import { applyDecorators, Controller, Get } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService, LockUnavailableError, memoryBackend, OncePerTick } from 'nestlock';
import { Observable, of } from 'rxjs';
import { advanceTo, DAILY, DAY, fail, fleet, holdNextRun, MINUTE, SECOND, TICK } from './job-fleet';
import { arrange, boot, contended, errorOf, gate, log, POSITIONS, serve, SpyBackend } from './support';
import { settle, thrownBy, until, withBackend } from './support';

describe('with the scheduler', () => {
  it.each(POSITIONS)('runs each tick once on three instances, with the decorator %s', async (position) => {
    const [upper, lower] = arrange(position, OncePerTick('report'), Cron('0,2,30 * * * * *'));
    const runs: number[] = [];
    class Job {
      @upper
      @lower
      async send() {
        runs.push(Math.round((Date.now() - TICK) / SECOND));
      }
    }
    const backend = memoryBackend();
    for (let i = 0; i < 3; i++)
      await boot({ imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })], providers: [Job] });
    await jest.advanceTimersByTimeAsync(91 * SECOND);
    expect(runs).toEqual([2, 30, 60, 62, 90]);
    expect([...log.warnings, ...log.errors]).toEqual([]);
  });

  it.each([1, 3, 25])(
    'runs an @Interval job once per interval on %d instances with different start times',
    async (count) => {
      const jobs = fleet(Interval(MINUTE));
      for (let i = 0; i < count; i++) {
        await jobs.start(ScheduleModule.forRoot());
        await jest.advanceTimersByTimeAsync(MINUTE / count);
      }
      await jest.advanceTimersByTimeAsync(2 * MINUTE + 1);
      jobs.runs.length = 0;
      await jest.advanceTimersByTimeAsync(30 * MINUTE);
      expect(jobs.runs).toHaveLength(30);
    },
  );
});

describe('a tick', () => {
  it('is not repeated by an instance that fires up to five minutes late, and the skip is logged', async () => {
    const jobs = fleet(DAILY);
    const [a, b, c] = await jobs.instances();
    expect([await a.at(0), await b.at(20), await c.at(299 * SECOND)]).toEqual(['sent', undefined, undefined]);
    await settle();
    expect(log.messages).toContain('debug: Job.send was skipped: another call has run this tick of "report".');
    await c.at(DAY);
    expect(jobs.runs).toEqual([0, DAY]);
  });

  it('is neither repeated nor confused with the next tick by a process that was paused', async () => {
    const jobs = fleet(Cron('*/10 * * * * *'));
    const [a, b] = await jobs.instances();
    for (const [job, time] of [
      [a, 0],
      [b, 9_000],
      [a, 10_000],
      [b, 29_000],
      [a, 30_000],
    ] as const)
      await job.at(time);
    expect(jobs.runs).toEqual([0, 10_000, 29_000, 30_000]);
  });

  it('is not repeated by a request that reaches the store after the run', async () => {
    const backend = memoryBackend();
    const jobs = fleet(DAILY, {}, backend);
    const [a, b] = await jobs.instances();
    const [acquire, sent, arrives] = [backend.acquire.bind(backend), gate(), gate()];
    jest.spyOn(backend, 'acquire').mockImplementationOnce(async (claim) => {
      sent.open();
      await arrives.passed;
      return acquire(claim);
    });
    const delayed = a.at(0);
    await sent.passed;
    await b.at(0);
    arrives.open();
    expect([await delayed, jobs.runs]).toEqual([undefined, [0]]);
  });

  it('is skipped, not queued, if it falls during a run', async () => {
    const jobs = fleet(DAILY);
    const [a, b] = await jobs.instances();
    const run = holdNextRun(jobs);
    const first = a.at(0);
    await run.started;
    expect([await a.at(DAY), await b.at(DAY)]).toEqual([undefined, undefined]);
    run.finish();
    await first;
    await b.at(2 * DAY);
    expect(jobs.runs).toEqual([0, 2 * DAY]);
  });

  it('is not repeated after a failure', async () => {
    const jobs = fleet(DAILY);
    const [a, b] = await jobs.instances();
    jobs.work = fail;
    await expect(a.at(0)).rejects.toThrow('failed');
    expect([await b.at(MINUTE), jobs.runs]).toEqual([undefined, [0]]);
  });

  it('runs once if the reply to its record is lost', async () => {
    const backend = memoryBackend();
    const jobs = fleet(DAILY, {}, backend);
    const [a, b] = await jobs.instances();
    const remember = backend.remember!.bind(backend);
    jest.spyOn(backend, 'remember').mockImplementationOnce(async (...args) => {
      await remember(...args);
      throw new LockUnavailableError('timeout');
    });
    expect([await a.at(0), await b.at(0)]).toEqual(['sent', undefined]);
  });

  it('does not start if it cannot be recorded', async () => {
    const backend = memoryBackend();
    const jobs = fleet(DAILY, { ttl: 1_000 }, backend);
    const [a] = await jobs.instances();
    jest.spyOn(backend, 'remember').mockRejectedValue(new LockUnavailableError('timeout'));
    const failure = errorOf(a.at(5 * MINUTE - SECOND));
    await advanceTo(5 * MINUTE); // the end of the retries
    expect([await failure, jobs.runs]).toEqual([expect.any(LockUnavailableError), []]);
  });

  it('fails with an error if an instance with a wrong clock has recorded a future tick', async () => {
    const jobs = fleet(DAILY);
    const [a, b] = await jobs.instances();
    await a.at(365 * DAY);
    await expect(b.at(0)).rejects.toThrow(/recorded for 2028-02-29T03:00:00.000Z, which is in the future/);
    await b.locks.forget('report');
    expect(await b.at(0)).toBe('sent');
  });

  it('is skipped with a log line during a shutdown', async () => {
    const [a] = await fleet(applyDecorators(), { period: '1h' }).instances();
    await a.locks.close();
    expect(await a.at(0)).toBeUndefined();
    expect(log.messages).toContain('debug: Job.send was skipped: the application is shutting down.');
  });
});

describe('a manual call', () => {
  it.each([false, true])('runs each time, and does not cancel the next tick; takeover: %p', async (takeover) => {
    const jobs = fleet(DAILY, { takeover });
    const [a, b] = await jobs.instances();
    const times = [-6 * MINUTE, -6 * MINUTE, -MINUTE, 0, 6 * MINUTE];
    for (const time of times) await (time === 0 ? a : b).at(time);
    expect(jobs.runs).toEqual(times);
    expect(log.messages.filter((text) => text.includes('called outside its schedule'))).toHaveLength(4);
  });

  it('of an @Interval job runs, and changes no later tick', async () => {
    const jobs = fleet(Interval(60 * MINUTE));
    const job = (await jobs.start(ScheduleModule.forRoot())).get(jobs.Job);
    await jest.advanceTimersByTimeAsync(20 * MINUTE);
    await jobs.start(ScheduleModule.forRoot());
    for (const minutes of [10, 42, 3, 39]) {
      await jest.advanceTimersByTimeAsync(minutes * MINUTE);
      await job.send();
    }
    await jest.advanceTimersByTimeAsync(90 * MINUTE);
    expect(jobs.runs.map((time) => Math.round(time / MINUTE))).toEqual([30, 60, 72, 75, 114, 120, 180]);
  });

  it('does not overlap with a run', async () => {
    const jobs = fleet(DAILY);
    const [a, b] = await jobs.instances();
    const run = holdNextRun(jobs);
    const first = a.at(0);
    await run.started;
    expect(await b.at(60 * MINUTE)).toBeUndefined();
    run.finish();
    await first;
  });

  it('can come from a route on the same method', async () => {
    jest.useRealTimers();
    @Controller()
    class Job {
      @Get()
      @OncePerTick('report', { period: '1h' })
      async send(): Promise<string | undefined> {
        return 'sent';
      }
    }
    const { url } = await serve({ imports: [withBackend().locks], controllers: [Job] });
    expect([await (await fetch(url)).text(), await (await fetch(url)).text()]).toEqual(['sent', '']);
  });
});

describe('takeover', () => {
  /** Starts a blocked run of the job on one instance. A second instance calls the job at `TICK + time` and waits for the lock. */
  async function waitingAt(time: number, end?: () => void, schedule = DAILY) {
    const jobs = fleet(schedule, { takeover: true });
    const [a, b, c] = await jobs.instances();
    const run = holdNextRun(jobs, end);
    const first = a.at(0).catch(() => undefined);
    await run.started;
    const isWaiting = contended('nestlock:report');
    const waiter = b.at(time);
    await isWaiting;
    return { jobs, c, waiter, finish: () => (run.finish(), first) };
  }

  it('repeats a failed run once', async () => {
    const { jobs, c, waiter, finish } = await waitingAt(0, fail);
    await finish();
    expect([await waiter, await c.at(MINUTE), jobs.runs]).toEqual(['sent', undefined, [0, 0]]);
  });

  it.each([0, DAY])('skips a call at %d ms that has waited for a successful run', async (time) => {
    const { jobs, waiter, finish } = await waitingAt(time);
    await finish();
    expect([await waiter, jobs.runs]).toEqual([undefined, [0]]);
  });

  it('ends at the next tick', async () => {
    const { jobs, waiter, finish } = await waitingAt(0, fail, Cron('0 * * * * *'));
    let hasEnded = false;
    void waiter.then(() => (hasEnded = true));
    await jest.advanceTimersByTimeAsync(MINUTE - 10 * SECOND);
    expect(hasEnded).toBe(false);
    await jest.advanceTimersByTimeAsync(11 * SECOND);
    expect(hasEnded).toBe(true);
    await finish();
    expect(jobs.runs).toEqual([0]);
  });
});

describe('the lock', () => {
  it('has the key, ttl, label and a fencing token', async () => {
    const jobs = fleet(DAILY, { ttl: '20s', label: 'reports' });
    const [a] = await jobs.instances();
    jobs.work = async (lock) => {
      expect([lock.keys, lock.remainingTime() <= 20_000]).toEqual([['report'], true]);
      const { holders } = await a.locks.inspect('report');
      expect(holders).toMatchObject([{ label: 'reports', fencingToken: lock.fencingToken }]);
    };
    expect(await a.at(0)).toBe('sent');
  });

  it('aborts its signal after maxHold', async () => {
    const jobs = fleet(DAILY, { maxHold: '1h' });
    const [a] = await jobs.instances();
    let isAborted = false;
    jobs.work = async ({ signal }) => {
      await jest.advanceTimersByTimeAsync(60 * MINUTE);
      isAborted = signal.aborted;
    };
    expect(await errorOf(a.at(0))).toMatchObject({ name: 'LockLostError', reason: 'maxHold' });
    expect(isAborted).toBe(true);
  });

  it('uses the named module, and a key function', async () => {
    class Job {
      readonly region = 'eu';
      @DAILY
      @OncePerTick(
        function (this: Job) {
          return `report:${this.region}`;
        },
        { instance: 'jobs' },
      )
      async send() {}
    }
    const { backend, locks } = withBackend({ instance: 'jobs' });
    await (await boot({ imports: [locks], providers: [Job] })).get(Job).send();
    expect(backend.acquired('report:eu')).toHaveLength(1);
  });

  it('is released at once if the store fails to shorten it', async () => {
    jest.useRealTimers();
    const backend = memoryBackend();
    const [a] = await fleet(Interval(MINUTE), { ttl: '1h' }, backend).instances();
    jest.spyOn(backend, 'resume').mockRejectedValue(new LockUnavailableError('timeout'));
    expect(await a.send()).toBe('sent');
    await until(async () => (await a.locks.inspect('report')).holders.length === 0);
  });

  it('is not needed with a mock of LockService', async () => {
    class Job {
      @DAILY
      @OncePerTick('report')
      async send(): Promise<string | undefined> {
        return 'sent';
      }
    }
    const mock = { provide: LockService, useValue: { run: (_: string, work: () => unknown) => work() } };
    const module = await Test.createTestingModule({ providers: [Job, mock] }).compile();
    expect(await module.get(Job).send()).toBe('sent');
  });
});

describe('the boot fails and names the job', () => {
  it.each<[string, MethodDecorator]>([
    ['no schedule', applyDecorators()],
    ['@Timeout', Timeout(1_000)],
    ['a date', Cron(new Date(TICK + DAY))],
    ['an invalid expression', Cron('0 3')],
  ])('with %s, and asks for period', async (_, schedule) => {
    await expect(fleet(schedule).start()).rejects.toThrow(
      /cannot read the schedule of Job\.send: .*\. Set the option "period"/,
    );
  });

  it('with an optimistic backend', async () => {
    const backend = Object.assign(memoryBackend(), { attempts: 5 });
    await expect(fleet(DAILY, {}, backend).start()).rejects.toThrow(/^@OncePerTick on Job\.send cannot be used/);
  });

  it('with takeover, if the backend has no records', async () => {
    const start = fleet(DAILY, { takeover: true }, new SpyBackend()).start();
    await expect(start).rejects.toThrow(/^The option "takeover" of Job\.send cannot be used/);
  });

  it('with a placeholder in the key', async () => {
    class Job {
      @DAILY
      @OncePerTick('report:{id}')
      async send(id?: string): Promise<string | undefined> {
        return id;
      }
    }
    await expect(boot({ imports: [withBackend().locks], providers: [Job] })).rejects.toThrow(
      /Job\.send has a placeholder/,
    );
  });

  it('with the same key for two jobs', async () => {
    class Job {
      @DAILY
      @OncePerTick('report')
      async send() {}

      @Interval(MINUTE)
      @OncePerTick('report')
      async poll() {}
    }
    const start = boot({ imports: [withBackend().locks], providers: [Job] });
    await expect(start).rejects.toThrow('Job.send and Job.poll have the same key "report" for @OncePerTick');
  });

  it('but not with @DistributedLock for the same key on another method', async () => {
    class Job {
      @DAILY
      @OncePerTick('report')
      async send() {}

      @DistributedLock('report')
      async sendNow() {}
    }
    await boot({ imports: [withBackend().locks], providers: [Job] });
    expect(log.warnings).toEqual([]);
  });
});

describe('invalid input', () => {
  it.each<[unknown[], RegExp]>([
    [[], /Expected "key" to be a string/],
    [[['a', 'b']], /Expected "key" to be a string/],
    [[{ key: 'report' }], /Expected "key" to be a string/],
    [['report', { minHold: '5s' }], /Unknown option "minHold" of @OncePerTick(?!.*Did you mean)/],
    [['report', { startingDeadlineSeconds: 60 }], /Did you mean "catchUp"/],
    [['report', { catchUp: true }], /Expected "catchUp"/],
    [['report', { takeover: 'yes' }], /Expected "takeover"/],
    [['report', { period: 'daily' }], /Expected "period"/],
    [['report', { ttl: 5 }], /Expected "ttl"/],
  ])('%j throws', (args, message) => {
    expect(() => (OncePerTick as (...args: unknown[]) => unknown)(...args)).toThrow(message);
  });

  it('a method that returns an Observable throws', () => {
    const error = thrownBy(() => {
      class Job {
        @OncePerTick('report')
        send(): Observable<void> {
          return of(undefined);
        }
      }
      return Job;
    });
    expect(error.message).toBe(
      'Job.send returns an Observable, which cannot be used with @OncePerTick. Return a promise.',
    );
  });
});
