import { Cluster, Redis } from 'iovalkey';
import { LockService } from '../../../lib/core/lock-service';
import { redisBackend, type RedisClient } from '../../../lib/backends/redis';
import { startCluster } from '../../support/servers/cluster';
import { startSentinel } from '../../support/servers/sentinel';
import { startRedis } from '../../support/servers/redis';

interface Client extends RedisClient {
  disconnect(): void;
}

/** iovalkey exports the same class as `Redis` and as `Valkey`. */
const ways = {
  'a single server': async () => {
    const server = await startRedis();
    return { server, client: new Redis(server.url) as Client };
  },
  Sentinel: async () => {
    const server = await startSentinel();
    const sentinels = server.sentinels.map(({ host, port }) => ({ host, port }));
    return { server, client: new Redis({ sentinels, name: server.name }) as Client };
  },
  'a Cluster': async () => {
    const server = await startCluster();
    return { server, client: new Cluster(server.nodes.map(({ host, port }) => ({ host, port }))) as Client };
  },
};

test.each(Object.entries(ways))('a client of iovalkey works like one of ioredis: %s', async (_, start) => {
  const { server, client } = await start();
  const warn = jest.fn();
  const [one, other] = [1, 2].map(
    () => new LockService({ backend: redisBackend({ client, commandTimeout: '10s' }), ttl: '60s', warn }),
  );
  try {
    const lock = await one!.acquire('k');
    const waiting = other!.acquire('k');
    expect(await other!.tryAcquire('k')).toBeNull();
    await lock.release();
    await (await waiting).release();
    expect(warn).not.toHaveBeenCalled();
  } finally {
    await Promise.all([one, other].map((locks) => locks!.close()));
    client.disconnect();
    await server.stop();
  }
});
