// Redis loses the record of a tick, shortly after a job has run.
import { randomUUID } from 'node:crypto';
import { closeLater } from '../../nest/support';
import { until } from '../../support/servers/until';
import { type JobSetup, startInstance } from '../all/job.fixture';
import { useRedis } from './support';

const redis = useRedis();

/** The time between two ticks of the job, in ms. */
const GAP = 10_000;

/** How long a short run keeps its lock, in ms, less a margin for the clock drift that nestlock allows for. */
const KEPT = 4_500;

afterEach(() => jest.restoreAllMocks());

/** Runs a tick, restarts Redis, and fires another instance late. Returns whether that instance has repeated the tick, and when. */
async function fireAroundRestart(): Promise<{ isRepeated: boolean; delay: number }> {
  const choice: JobSetup['choice'] = ['redis', { url: redis.server.url, commandTimeout: '1m' }];
  const setup = { choice, prefix: `${randomUUID()}:`, ttl: 600_000, takeover: false };
  const punctual = await startInstance(setup);
  const late = await startInstance(setup);
  closeLater(punctual.app);
  closeLater(late.app);

  const start = performance.now();
  expect(await punctual.jobs.cron(() => undefined)).toBe(true);
  await redis.server.restartEmpty();
  await until('the restored locks', () => punctual.locks.inspect('any'));

  let delay = 0;
  const result = await late.jobs.cron(() => {
    delay = performance.now() - start;
  });
  return { isRepeated: result === true, delay };
}

test('the lock that a short run keeps stops a late instance after a restart without data', async () => {
  const tick = Math.floor(Date.now() / GAP) * GAP;
  jest.spyOn(Date, 'now').mockReturnValue(tick);

  // On a busy machine, the restart can outlast the lock. Only that excuses a second run.
  let outcome = await fireAroundRestart();
  for (let attempt = 1; attempt < 10 && outcome.delay > KEPT; attempt++) outcome = await fireAroundRestart();

  expect(outcome).toEqual({ isRepeated: false, delay: 0 });
});
