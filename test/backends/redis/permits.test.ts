import { redisBackend } from '../../../lib/backends/redis';
import { until } from '../../support/servers/until';
import { claimOf, serviceOn, useRedis } from './support';

const redis = useRedis();

it('the limit of a dead holder ends with its lease', async () => {
  const { url } = redis.server;
  const locks = await serviceOn(url);
  const dead = redisBackend({ url, commandTimeout: '10s' });

  // This holder keeps the lock's key alive, so only the script can remove the dead holder's limit.
  const first = await locks.acquire('k', { permits: 3 });
  const grant = await dead.acquire(claimOf({ key: 'nestlock:k', mode: 'shared', permits: 2, ttl: 1_000 }));
  await dead.close!();
  expect(grant).not.toBeNull();

  const second = await locks.acquire('k', { permits: 3 });
  const third = await locks.tryAcquire('k', { permits: 3 });
  expect(third).not.toBeNull();

  for (const lock of [first, second, third!]) await lock.release();
});

it('a free permit is not taken past a waiting writer', async () => {
  const locks = await serviceOn(redis.server.url);
  const others = await serviceOn(redis.server.url);
  const reader = await locks.acquire('queued', { permits: 3 });
  const writing = others.acquire('queued', { waitTimeout: Infinity });
  await until(
    'the writer to wait',
    async () => Number(await redis.server.command('zcard', '{nestlock:queued}:queue')) === 1,
  );

  expect(await locks.tryAcquire('queued', { permits: 3 })).toBeNull();

  await reader.release();
  const writer = await writing;
  await writer.release();
});
