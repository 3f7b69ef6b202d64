import { Cron } from '@nestjs/schedule';
import { TerminusModule } from '@nestjs/terminus';
import {
  LockLostError,
  LockModule,
  LockService,
  LockTimeoutError,
  LockUnavailableError,
  memoryBackend,
  OncePerTick,
} from 'nestlock';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { boot, serve } from '../nest/support';
import { blockWith, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';
import { recordSubscriptions } from './subscriptions';

const GUIDE = 'docs/guide/prometheus.md';
const [lossAlert, jobAlert] = readPage(GUIDE).blocks.filter(({ lang }) => lang === 'yaml');

afterAll(recordSubscriptions());

it('the metrics route reports waits, timeouts, outages, lost locks and ticks, each with a name', async () => {
  const { MetricsController } = await run(blockWith(GUIDE, 'MetricsController'));
  const { HealthController } = await run(blockWith('docs/guide/health.md', 'HealthController'));
  const { app, url } = await serve({
    imports: [LockTestingModule.forRoot({ waitTimeout: 0 }), TerminusModule.forRoot({ logger: false })],
    controllers: [MetricsController, HealthController],
  });
  const [locks, backend] = [app.get(LockService), app.get(TestLockBackend)];
  const scrape = async () => (await (await fetch(`${url}/metrics`)).text()).split('\n');
  const report = (work: () => unknown = () => 1) => locks.run('report', work, { label: 'report' });
  const lossCounter = /nestlock_\w+/.exec(lossAlert!.text)![0];
  expect(await scrape()).toContain(`${lossCounter} 0`);

  await fetch(`${url}/health/ready`);
  await locks.run('anonymous', () => 1);
  await expect(report(() => backend.lose('report'))).rejects.toThrow(LockLostError);
  const release = await backend.holdElsewhere('report');
  await expect(report()).rejects.toThrow(LockTimeoutError);
  await locks.tryRun('report', () => 1, { label: 'attempt' });
  await release();
  backend.goDown();
  await expect(report()).rejects.toThrow(LockUnavailableError);
  backend.comeUp();

  expect((await scrape()).filter((line) => /^nestlock_\w+_(count|total)/.test(line)).sort()).toEqual([
    'nestlock_failures_total{name="attempt",code="LOCK_TIMEOUT"} 1',
    'nestlock_failures_total{name="report",code="LOCK_TIMEOUT"} 1',
    'nestlock_failures_total{name="report",code="LOCK_UNAVAILABLE"} 1',
    'nestlock_lost_total 1',
    'nestlock_wait_seconds_count{name="health"} 1',
    'nestlock_wait_seconds_count{name="report"} 1',
    'nestlock_wait_seconds_count{name="unnamed"} 1',
  ]);

  class Job {
    @Cron('0 3 * * *', { timeZone: 'UTC' })
    @OncePerTick('nightly-report')
    async send() {}
  }
  const shared = memoryBackend();
  const start = async () =>
    (await boot({ imports: [LockModule.forRoot({ backend: shared })], providers: [Job] })).get(Job);
  const jobs = [await start(), await start()];
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3));
  await Promise.all(jobs.map((job) => job.send()));
  now.mockRestore();
  const series = /nestlock_job_\w+{.*?}/.exec(jobAlert!.text)![0];
  expect((await scrape()).filter((line) => line.includes('nightly-report') && !line.includes('_wait_')).sort()).toEqual(
    [
      `${series} ${Date.UTC(2027, 0, 4, 3) / 1_000}`,
      'nestlock_job_ticks_total{name="nightly-report",outcome="skipped"} 1',
      'nestlock_job_ticks_total{name="nightly-report",outcome="succeeded"} 1',
    ],
  );
});

expectAllToHaveRun('prometheus');
