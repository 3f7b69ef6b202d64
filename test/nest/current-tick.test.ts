import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { DistributedLock, type Lock, type LockKey, LockModule, LockService, memoryBackend } from 'nestlock';
import { OncePerTick, type RunOptions } from 'nestlock';
import { attachLocks } from 'nestlock/testing';
import { advanceTo, DAILY, DAY, events, fleet, HOUR, MINUTE, TICK, unreliable } from './job-fleet';
import { boot, gate, SpyBackend } from './support';

const ON_TIME = { scheduledAt: TICK, isCatchUp: false };

it.each([
  ['@Cron', DAILY, memoryBackend],
  ['@Interval', Interval(HOUR), memoryBackend],
  ['a store without records', DAILY, () => new SpyBackend()],
])("is the time of the run's event, with %s", async (_, schedule, backend) => {
  const jobs = fleet(schedule, {}, backend());
  await jobs.deploy(-HOUR);
  await advanceTo(MINUTE);
  expect([jobs.ticks, events]).toMatchObject([[ON_TIME], [{ scheduledAt: TICK }]]);
});

it('is the day before for a run that is caught up after midnight', async () => {
  const jobs = fleet(Cron('0 23 * * *', { timeZone: 'UTC' }), { catchUp: '6h' });
  await (await jobs.start()).get(jobs.Job).at(20 * HOUR - DAY);
  await jobs.deploy(22 * HOUR);
  await advanceTo(23 * HOUR);
  expect(jobs.ticks[1]).toEqual({ scheduledAt: Date.parse('2027-03-01T23:00Z'), isCatchUp: true });
});

it.each([
  [4, false],
  [6, true],
])('after an outage of %d minutes, isCatchUp is %p', async (minutes, isCatchUp) => {
  const store = unreliable();
  const jobs = fleet(DAILY, { catchUp: '6h' }, store.backend);
  await jobs.deploy(-DAY - MINUTE);
  await advanceTo(-MINUTE);
  store.goDown();
  await advanceTo(minutes * MINUTE);
  store.comeUp();
  await advanceTo(HOUR);
  expect(jobs.ticks[1]).toEqual({ scheduledAt: TICK, isCatchUp });
});

it('is known under nested locks and to other services, but not in a nested call outside its schedule', async () => {
  const seen: unknown[] = [];
  const other = new LockService({ backend: memoryBackend() });
  const look = (): unknown => seen.push(other.currentTick());
  class Job {
    @DAILY
    @OncePerTick('outer')
    @DistributedLock('below')
    async outer() {
      await this.locked();
      await other.run('other', () => other.once('once', look, { remember: '1h' }).then(look), {});
      await this.monthly();
      look();
    }

    @DistributedLock('nested')
    async locked() {
      look();
    }

    @Cron('0 0 15 * *')
    @OncePerTick('monthly')
    async monthly() {
      look();
    }
  }
  jest.setSystemTime(TICK - MINUTE);
  await boot({
    imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend: memoryBackend() })],
    providers: [Job],
  });
  await advanceTo(MINUTE);
  expect(seen).toEqual([ON_TIME, ON_TIME, ON_TIME, undefined, ON_TIME]);
});

it('is undefined outside a job, also in work that outlasts the job', async () => {
  const jobs = fleet(DAILY);
  const [job] = await jobs.instances();
  const ended = gate();
  let later: Promise<unknown> | undefined;
  jobs.work = () => void (later = ended.passed.then(() => job.locks.currentTick()));
  await job.at(0);
  ended.open();
  const inSection = await job.locks.run('other', () => job.locks.currentTick());
  expect([jobs.ticks, await later, inSection]).toEqual([[ON_TIME], undefined, undefined]);
});

it('outlasts the lock of the job', async () => {
  const jobs = fleet(DAILY);
  const [job] = await jobs.instances();
  jobs.work = (lock) => lock.release().then(() => jobs.ticks.push(job.locks.currentTick()));
  await job.at(0);
  expect(jobs.ticks).toEqual([ON_TIME, ON_TIME]);
});

it('works with a subclass that wraps the critical section', async () => {
  class Wrapping extends LockService {
    override run<T>(key: LockKey, fn: (lock: Lock) => T | PromiseLike<T>, options?: RunOptions): Promise<T> {
      return super.run(key, (lock) => fn(lock), options);
    }
  }
  const { Job, ticks } = fleet(DAILY);
  const locks = new Wrapping({ backend: new SpyBackend() });
  await attachLocks(new Job(locks), locks).at(0);
  expect(ticks).toEqual([ON_TIME]);
});

it('is not needed in a mock', async () => {
  class Job {
    @DAILY
    @OncePerTick('report')
    async send(): Promise<string | undefined> {
      return 'sent';
    }
  }
  const once = async (_: string, work: () => unknown) => ({ ran: true, result: await work() });
  expect(await attachLocks(new Job(), { run: jest.fn(), once } as never).send()).toBe('sent');
});
