import { TerminusModule } from '@nestjs/terminus';
import { LockModule } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { serve } from '../nest/support';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { type Block, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

const { blocks } = readPage('docs/guide/health.md');
const [withTerminus, withoutTerminus] = blocks.filter(({ lang }) => lang === 'ts') as [Block, Block];
const down = JSON.parse(blocks.find(({ lang }) => lang === 'json')!.text) as object;

let redis: RedisServer;
beforeAll(async () => {
  redis = await startRedis();
});
afterAll(() => redis?.stop());

it.each([
  ['with Terminus', withTerminus, { status: 'ok', details: { locks: { status: 'up' } } }, down],
  ['without Terminus', withoutTerminus, { status: 'ok' }, { code: 'LOCK_UNAVAILABLE' }],
])('docs/guide/health.md, %s: up, down while the store is down, and up again', async (_, block, whenUp, whenDown) => {
  const { HealthController } = await run(block);
  const backend = redisBackend({ url: redis.url, commandTimeout: '5s' });
  const { app, url } = await serve({
    imports: [TerminusModule.forRoot({ logger: false }), LockModule.forRoot({ backend })],
    controllers: [HealthController],
  });
  const ask = async () => {
    const response = await fetch(`${url}/health/ready`);
    return [response.status, await response.json()] as const;
  };
  expect(await ask()).toEqual([200, expect.objectContaining(whenUp)]);
  await redis.kill();
  expect(await ask()).toEqual([503, expect.objectContaining(whenDown)]);
  await redis.start();
  await until('it is up again', async () => (await ask())[0] === 200);
  await app.close();
});

expectAllToHaveRun('health');
