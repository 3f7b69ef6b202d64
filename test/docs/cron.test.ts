import { ScheduleModule } from '@nestjs/schedule';
import { boot } from '../nest/support';
import { until } from '../support/servers/until';
import { load, locked, printed, provided } from './examples';
import { example } from './pages';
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
  const { BackupJob } = await load(example('cron', 'BackupJob'), {
    'async backUp() {}': 'async backUp() { await this.work(); }',
  });
  const failing = await provided(BackupJob);
  const healthy = await provided(BackupJob);
  failing.work = () => Promise.reject(new Error('The disk is full'));
  healthy.work = jest.fn();
  jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));

  await expect(failing.backUp()).rejects.toThrow('The disk is full');
  await healthy.backUp();

  expect(healthy.work).toHaveBeenCalledTimes(1);
});

expectAllToHaveRun('cron');
