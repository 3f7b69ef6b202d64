// dispatcher/ tests the section "From a database".
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { boot } from '../nest/support';
import { until } from '../support/servers/until';
import { load, locked, printed, provided, service } from './examples';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

const HOUR = 3_600_000;
const PRINT_TENANT = { 'async sync(tenant: string) {}': 'async sync(tenant: string) { console.log(tenant); }' };

it('a schedule from configuration catches up a missed tick', async () => {
  const { CleanupJob } = await load(example('dynamic-jobs', 'CleanupJob'), {
    'process.env.CLEANUP_CRON': "'0 23 * * *'",
    'cleanUp() {}': "cleanUp() { console.log('cleaned'); }",
  });
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 23));
  await (await provided(CleanupJob)).cleanUp();

  now.mockReturnValue(Date.UTC(2027, 0, 6, 1));
  await boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [CleanupJob] });

  await until('the catch-up', () => printed.length > 1);
  expect(printed).toEqual(['cleaned', 'cleaned']);
});

it('a dynamic job runs once for each tenant, although two instances fire', async () => {
  const { SyncJob } = await load(example('dynamic-jobs', 'SyncJob'), {
    "'0 * * * *'": "'0 0 29 2 *', waitForCompletion: true", // fires only when the test says so
    ...PRINT_TENANT,
  });
  const start = () => boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [SyncJob] });
  const instances = [await start(), await start()];
  const jobs = instances.flatMap((app) => [...app.get(SchedulerRegistry).getCronJobs().values()]);
  expect(jobs.map((job) => job.isActive)).toEqual([true, true, true, true]);

  await Promise.all(jobs.map((job) => job.fireOnTick()));

  expect(printed.sort()).toEqual(['north', 'south']);
});

it.each([
  { event: 'a clock change', hours: [0, 3, 5, 8], period: '1m', runs: 4 },
  { event: 'a clock change', hours: [0, 3, 5, 8], period: '3h', runs: 3 },
  { event: 'an edit from daily to hourly', hours: [0, 24, 25, 26], period: '1m', runs: 4 },
  { event: 'an edit from daily to hourly', hours: [0, 24, 25, 26], period: '1d', runs: 2 },
])('across $event, the period $period runs $runs of 4 ticks', async ({ hours, period, runs }) => {
  const replace = { ...PRINT_TENANT, "period: '1m'": `period: '${period}'`, 'job.start();': '' };
  const { SyncJob } = await load(example('dynamic-jobs', 'SyncJob'), replace);
  const start = () => boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [SyncJob] });
  const instances = [await start(), await start()];
  const operator = service();
  const now = jest.spyOn(Date, 'now');

  for (const hour of hours) {
    now.mockReturnValue(Date.UTC(2027, 2, 28) + hour * HOUR);
    for (const app of instances) {
      await app.get(SyncJob).sync('north');
      await operator.free('sync:north'); // a short run keeps its lock for five seconds
    }
  }

  expect(printed).toHaveLength(runs);
});

expectAllToHaveRun('dynamic-jobs');
