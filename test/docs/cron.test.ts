import { ScheduleModule } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { LockService } from 'nestlock';
import { boot } from '../nest/support';
import { until } from '../support/servers/until';
import { load, locked, printed, provided } from './examples';
import { codeWith, example } from './pages';
import { expectAllToHaveRun } from './run';

it('of two instances, one runs the tick, and a manual call runs too', async () => {
  const works = { 'async send() {}': "async send() { console.log('works'); }" };
  const start = async () => provided((await load(example('cron', 'ReportJob'), works)).ReportJob);
  const jobs = [await start(), await start()];
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
  await Promise.all(jobs.map((job) => job.send()));
  await jobs[1].send();
  expect(printed).toEqual(['works']);
  now.mockReturnValue(Date.UTC(2027, 0, 4, 3, 6));
  await until('the manual run', async () => (await jobs[1].send(), printed.length === 2), 30_000);
});

it('an instance that boots before 05:00 catches up the tick of the day before', async () => {
  const { BillingJob } = await load(example('cron', 'BillingJob'));
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 23, 0));
  await (await provided(BillingJob)).bill();
  now.mockReturnValue(Date.UTC(2027, 0, 6, 4, 59, 59));
  await boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [BillingJob] });
  await until('the catch-up', () => printed.length > 1, 60_000);
  expect(printed).toEqual(['Billing 2027-01-04T23:00:00.000Z', 'Billing 2027-01-05T23:00:00.000Z']);
});

it("a manual run needs the job's lock, and does not count as a tick", async () => {
  const works = { 'async export() {}': 'async export() { console.log(this.locks.current().keys.join()); }' };
  const job = await provided((await load(example('cron', 'ExportJob'), works)).ExportJob);
  jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
  await job.runNow();
  await job.onTick();
  expect(printed).toEqual(['export', 'export']);
});

it('with takeover, another instance repeats a failed run', async () => {
  const { ReportJob } = await load(example('cron', 'ReportJob'), {
    "'nightly-report'": "'backup', { takeover: true }",
    'async send() {}': 'async send() { await this.work(); }',
  });
  const failing = await provided(ReportJob);
  const healthy = await provided(ReportJob);
  failing.work = () => Promise.reject(new Error('The disk is full'));
  healthy.work = jest.fn();
  jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));

  await expect(failing.send()).rejects.toThrow('The disk is full');
  await healthy.send();

  expect(healthy.work).toHaveBeenCalledTimes(1);
});

describe('a job that only workers may run', () => {
  afterEach(() => delete process.env['ROLE']);

  it('loses its tick to an instance that returns early', async () => {
    const work = { 'async send() {}': "async send() { if (this.isWorker) console.log('works'); }" };
    const { ReportJob } = await load(example('cron', 'ReportJob'), work);
    const web = await provided(ReportJob);
    const worker = Object.assign(await provided(ReportJob), { isWorker: true });
    jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));

    await web.send();
    await worker.send();

    expect(printed).toEqual([]);
  });

  it('with `disabled`, runs its ticks on the workers', async () => {
    const disabled = codeWith('docs/guide/cron.md', 'disabled:');
    const runs: { role: string; tick: number | undefined }[] = [];
    for (const role of ['web', 'worker', 'worker']) {
      process.env['ROLE'] = role;
      const { ReportJob } = await load(example('cron', 'ReportJob'), {
        '0 3 * * *': '* * * * * *',
        "timeZone: 'UTC'": disabled,
        'async send() {}': 'async send() { this.work?.(); }',
      });
      const work = () => runs.push({ role, tick: app.get(LockService).currentTick()?.scheduledAt });
      const app = await boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [ReportJob] });
      app.get(ReportJob).work = work;
    }

    await until('four ticks', () => runs.length >= 4, 120_000);

    expect(runs.filter(({ role }) => role === 'web')).toEqual([]);
    expect(new Set(runs.map(({ tick }) => tick)).size).toBe(runs.length);
  });
});

describe('a daily job in local time', () => {
  /** Counts the ticks of the year 2027. */
  function ticksPerYear(hour: number, timeZone: string): number {
    const ticks = new CronTime(`0 ${hour} * * *`, timeZone);
    let count = 0;
    let tick = ticks.getNextDateFrom(new Date('2027-01-01'), timeZone);
    while (tick.toMillis() <= Date.UTC(2028, 0, 1)) {
      count++;
      tick = ticks.getNextDateFrom(tick.toJSDate(), timeZone);
    }
    return count;
  }

  it('fires twice at 03:00 on one day in Berlin', () => {
    expect(ticksPerYear(3, 'Europe/Berlin')).toBe(366);
  });

  // Athens has the latest clock change in the morning, and Easter Island the earliest in the evening.
  it.each(['Europe/Berlin', 'Europe/Athens', 'Pacific/Easter'])('fires once a day at 05:00 and 21:00 in %s', (zone) => {
    expect([ticksPerYear(5, zone), ticksPerYear(21, zone)]).toEqual([365, 365]);
  });
});

expectAllToHaveRun('cron');
