import { TerminusModule } from '@nestjs/terminus';
import { LockModule } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { serve } from '../nest/support';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { blockWith } from './pages';
import { run } from './run';

let redis: RedisServer;
beforeAll(async () => {
  redis = await startRedis();
});
afterAll(() => redis?.stop());

it('docs/guide/health.md: up, down while the store is down, and up again', async () => {
  const { HealthController } = await run(blockWith('docs/guide/health.md', 'HealthController'));
  const backend = redisBackend({ url: redis.url, commandTimeout: '5s' });
  const { app, url } = await serve({
    imports: [TerminusModule.forRoot({ logger: false }), LockModule.forRoot({ backend })],
    controllers: [HealthController],
  });
  const ask = async () => {
    const response = await fetch(`${url}/health/ready`);
    return [response.status, await response.json()] as const;
  };
  expect(await ask()).toEqual([200, expect.objectContaining({ status: 'ok', details: { locks: { status: 'up' } } })]);
  await redis.kill();
  const details = { locks: { status: 'down', message: 'LOCK_UNAVAILABLE' } };
  expect(await ask()).toEqual([503, expect.objectContaining({ status: 'error', info: {}, error: details, details })]);
  await redis.start();
  await until('it is up again', async () => (await ask())[0] === 200);
  await app.close();
});
