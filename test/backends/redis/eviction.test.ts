import { Injectable } from '@nestjs/common';
import { LockModule, OncePerTick } from 'nestlock';
import { createClient, createCluster } from 'redis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import { redisAt } from '../../../lib/backends/redis/url-store';
import { LockUnavailableError } from '../../../lib/core/errors';
import type { LockService } from '../../../lib/core/lock-service';
import { Command } from '../../cli/command';
import { boot } from '../../nest/support';
import { startCluster } from '../../support/servers/cluster';
import type { RedisServer } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { deliver, fillWithJobs, fillWithPages, FULL, limit } from './full-server';
import { markWaiterAlive, serviceOn, untilNotifiable, useRedis } from './support';

const redis = useRedis();

/** Runs the test, and then empties the server before `useRedis` looks for leftovers. */
function testOnFullServer(name: string, run: () => Promise<void>): void {
  test(name, () => run().finally(() => redis.server.command('flushall')));
}

describe('a server that other data has filled', () => {
  const targets: Readonly<Record<string, (server: RedisServer) => Promise<LockService>>> = {
    ioredis: ({ url }) => serviceOn(url),
    'node-redis': ({ url }) => serviceOn({ client: createClient({ url }) }),
    'the CLI': ({ url }) => serviceOn(url, { backend: redisAt(url) }),
  };

  for (const [name, connect] of Object.entries(targets)) {
    testOnFullServer(`grants no lock that it may have evicted, until it has room again: ${name}`, async () => {
      const { server } = redis;
      await limit('volatile-lru', redis.server);
      const [holder, other] = [await serviceOn(server.url), await connect(server)];
      await other.run('other', () => undefined);
      await holder.acquire('k');

      await fillWithJobs(server);
      await expect(other.tryAcquire('k')).rejects.toThrow(FULL);
      await expect(other.acquire('k', { mode: 'shared' })).rejects.toThrow(LockUnavailableError);
      await expect(deliver(other)).rejects.toThrow(FULL);
      await until('the release of the refused locks', async () => (await other.inspect('k')).holders.length === 0);

      await server.command('config', 'set', 'maxmemory', '64mb');
      await until('a lock', () => other.run('other', () => true));
      await holder.close();
    });
  }

  testOnFullServer('does not grant a lock in a notification either', async () => {
    const { server } = redis;
    await limit('volatile-lru', redis.server);
    const [holder, waiter] = [await serviceOn(server.url), await serviceOn(server.url, { ttl: '10m' })];
    await holder.run('evicted', () => undefined);
    const lock = await holder.acquire('k');
    const waiting = waiter.run('k', () => undefined, { waitTimeout: Infinity }).catch(String);
    await untilNotifiable(server, 'k');

    for (const name of ['', ':queue', ':claims']) await server.command('persist', `{nestlock:k}${name}`);
    await fillWithJobs(server);
    await markWaiterAlive(server, 'k');
    await lock.release();
    expect(await waiting).toMatch(FULL);
  });

  testOnFullServer('lets a held lock be detached, resumed and released', async () => {
    await limit('volatile-ttl', redis.server);
    const locks = await serviceOn(redis.server.url, { ttl: '5h' });
    const lock = await locks.acquire('k');
    await fillWithPages(redis.server);
    await expect(locks.tryAcquire('other')).rejects.toThrow(FULL);

    const resumed = await locks.resume(await locks.detach(lock));
    await resumed.release();
  });
});

describe.each(['volatile-lru', 'allkeys-lru'])('a full cache with %s', (policy) => {
  testOnFullServer('grants locks and skips recorded work, but refuses "once" without a record', async () => {
    await limit(policy, redis.server);
    const locks = await serviceOn(redis.server.url);
    expect(await deliver(locks)).toMatchObject({ ran: true });

    await fillWithPages(redis.server);
    await expect(locks.run('k', () => 1)).resolves.toBe(1);
    await expect(deliver(locks, 'other')).rejects.toThrow(FULL);

    await redis.server.command('set', '{nestlock:recorded}:done', Date.now() * 1_000, 'EX', 3_600);
    expect(await deliver(locks, 'recorded')).toEqual({ ran: false });
  });
});

describe('on a full LRU cache', () => {
  beforeEach(async () => {
    await limit('volatile-lru', redis.server);
    await fillWithPages(redis.server);
  });

  testOnFullServer('a job runs, although no earlier tick is recorded', async () => {
    @Injectable()
    class Jobs {
      runs = 0;

      @OncePerTick('sync', { period: '1h' })
      async sync(): Promise<void> {
        this.runs++;
      }
    }
    const backend = redisBackend({ url: redis.server.url, commandTimeout: '20s' });
    const app = await boot({ imports: [LockModule.forRoot({ backend })], providers: [Jobs] });
    const jobs = app.get(Jobs);
    await jobs.sync();
    await app.close();
    expect(jobs.runs).toBe(1);
  });

  testOnFullServer('the CLI does not run a command with --once', async () => {
    const args = ['run', 'seed', '--once', '1h', '--wait', '0', '-c', 'echo ran'];
    const { code, stdout, stderr } = await new Command(args, { NESTLOCK_URL: redis.server.url }).ended;
    expect({ stdout, stderr }).toEqual({ stdout: '', stderr: expect.stringMatching(FULL) });
    expect(code).not.toBe(0);
  });
});

describe.each(['volatile-ttl', 'allkeys-lfu', 'allkeys-random'])('with %s', (policy) => {
  testOnFullServer('locks work until the server is full', async () => {
    await limit(policy, redis.server);
    const locks = await serviceOn(redis.server.url);
    await expect(locks.run('k', () => 1)).resolves.toBe(1);
    await fillWithPages(redis.server);
    await expect(locks.run('k', () => 1)).rejects.toThrow(FULL);
  });
});

test('a full node of a Cluster grants no lock that it may have evicted', async () => {
  const cluster = await startCluster();
  for (const node of cluster.nodes) await limit('volatile-lru', node);
  const addresses = cluster.nodes.map(({ host, port }) => ({ host, port }));
  const targets: RedisBackendOptions[] = [
    { cluster: addresses },
    { client: createCluster({ rootNodes: [{ url: cluster.nodes[0]!.url }] }) },
  ];
  const services = await Promise.all(targets.map((target) => serviceOn(target)));
  try {
    for (const locks of services) await locks.run('k', () => undefined);

    for (const node of cluster.nodes) {
      const hasLock = (await node.command('dbsize')) === 1;
      if (hasLock) await fillWithJobs(node, '{nestlock:k}:jobs');
    }
    for (const locks of services) await expect(locks.tryAcquire('k')).rejects.toThrow(FULL);
  } finally {
    await Promise.all(services.map((locks) => locks.close()));
    await cluster.stop();
  }
});
