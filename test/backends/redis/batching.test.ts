import { redisBackend } from '../../../lib/backends/redis';
import { LockService } from '../../../lib/core/lock-service';
import { startRedis } from '../../support/servers/redis';

it('locks that separate callbacks request in one turn of the event loop share their commands', async () => {
  const server = await startRedis();
  const locks = new LockService({ backend: redisBackend({ url: server.url, commandTimeout: '1m' }) });
  try {
    await locks.run('loads the script', () => undefined);
    await server.command('config', 'resetstat');
    const inOwnTick = (_: unknown, i: number) =>
      new Promise((resolve) => setImmediate(() => resolve(locks.acquire(`order:${i}`, { onShutdown: 'release' }))));
    await Promise.all(Array.from({ length: 32 }, inOwnTick));
    const [, commands] = /cmdstat_evalsha:calls=(\d+)/.exec(String(await server.command('info', 'commandstats')))!;
    expect(Number(commands)).toBeLessThanOrEqual(8);
  } finally {
    await locks.close();
    await server.stop();
  }
});
