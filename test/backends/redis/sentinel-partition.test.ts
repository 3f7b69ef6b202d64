import { inspect } from 'node:util';
import { Redis, type RedisOptions as ClientOptions } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Valkey } from 'iovalkey';
import { createSentinel } from 'redis';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import type { LockService } from '../../../lib/core/lock-service';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { serviceOn, timed } from './support';

const NAME = 'parted';

/** Two independent primaries, as in a network partition: `before` is the old primary, and `after` is the new one. */
let before: RedisServer;
let after: RedisServer;
let replica: RedisServer;
const sentinels: RedisServer[] = [];
const clients: { disconnect(): void }[] = [];

beforeAll(async () => {
  [before, after] = await Promise.all([startRedis(), startRedis()]);
  replica = await startRedis({ conf: [`replicaof ${after.host} ${after.port}`] });
});
afterEach(async () => {
  for (const client of clients.splice(0)) client.disconnect();
  await Promise.all(sentinels.splice(0).map((sentinel) => sentinel.stop()));
  for (const server of [before, after]) await server.command('flushall');
});
afterAll(() => Promise.all([before, after, replica].map((server) => server?.stop())));

/** Starts a sentinel that considers this server the primary as of `epoch`, and knows of no later failover. */
async function sentinelOf(server: RedisServer, epoch: number, conf: readonly string[] = []): Promise<RedisServer> {
  const watch = [
    `sentinel monitor ${NAME} ${server.host} ${server.port} 1`,
    `sentinel down-after-milliseconds ${NAME} 60000`,
    `sentinel config-epoch ${NAME} ${epoch}`,
  ];
  const sentinel = await startRedis({ sentinel: true, conf: [...watch, ...conf] });
  sentinels.push(sentinel);
  return sentinel;
}

const addresses = (): { host: string; port: number }[] => sentinels.map(({ host, port }) => ({ host, port }));

const own = <T extends { disconnect(): void; on(event: 'error', listener: () => void): unknown }>(client: T): T => {
  client.on('error', () => undefined);
  clients.push(client);
  return client;
};

type Way = (natMap?: Record<string, { host: string; port: number }>) => RedisBackendOptions;

const byIoredis =
  (Client: new (options: ClientOptions) => Redis): Way =>
  (natMap = {}) => ({
    client: own(new Client({ sentinels: addresses(), name: NAME, lazyConnect: true, natMap })),
  });
const ways: Record<string, Way> = {
  options: (natMap = {}) => ({ sentinels: addresses(), name: NAME, options: { natMap } }),
  'a client of ioredis 6': byIoredis(Redis),
  'a client of ioredis 5': byIoredis(Redis5 as never),
  'a client of iovalkey': byIoredis(Valkey as never),
  'a client of node-redis': (nodeAddressMap = {}) => ({
    client: createSentinel({ name: NAME, sentinelRootNodes: addresses(), nodeAddressMap }),
  }),
};

async function hasLocksOn(server: RedisServer, locks: LockService): Promise<boolean> {
  return locks.run('k', async () => (await server.command('exists', '{nestlock:k}')) === 1);
}

describe.each(Object.entries(ways))('sentinels that are parted from each other: %s', (way, target) => {
  const isNodeRedis = way.includes('node-redis');

  it('the newest primary counts, also for notifications, though most of them name another', async () => {
    await sentinelOf(before, 5);
    await sentinelOf(after, 6);
    await sentinelOf(before, 5);
    const locks = await serviceOn(target());
    const lock = await locks.acquire('k');
    expect(await after.command('exists', '{nestlock:k}')).toBe(1);
    const waiting = locks.acquire('k');
    await until('a subscription', async () =>
      String(await after.command('pubsub', 'channels')).includes('nestlock:wake:'),
    );
    await lock.release();
    await (await waiting).release();
    await locks.close();
  });

  it('a silent sentinel is not waited for', async () => {
    await sentinelOf(before, 5);
    await sentinelOf(after, 6);
    await sentinelOf(after, 6);
    // With node-redis, pause the last sentinel instead of the first, because that driver must first find a primary on its own.
    sentinels[isNodeRedis ? 2 : 0]!.pause();
    const took = await timed(async () => {
      const locks = await serviceOn({ ...target(), commandTimeout: '20s' });
      expect(await hasLocksOn(after, locks)).toBe(true);
      await locks.close();
    });
    expect(took).toBeLessThan(15_000);
  });

  it('a primary is left as soon as a sentinel reports another one, though it still answers', async () => {
    const first = await startRedis();
    const second = await startRedis({ conf: [`replicaof ${first.host} ${first.port}`] });
    try {
      const sentinel = await sentinelOf(first, 1);
      // Redirect the locks to `before`, a server that the failover does not affect.
      const locks = await serviceOn(
        target({ [`${first.host}:${first.port}`]: { host: before.host, port: before.port } }),
      );
      expect(await hasLocksOn(before, locks)).toBe(true);
      await until('a failover', () => sentinel.command('sentinel', 'failover', NAME));
      await until('locks on the new primary', () => hasLocksOn(second, locks));
      await locks.close();
    } finally {
      await Promise.all([first, second].map((server) => server.stop()));
    }
  });

  if (isNodeRedis) return; // node-redis needs subcommands that the sentinels refuse in the next test

  it('if they do not tell how new it is, the one that most of them name counts', async () => {
    // Allow only two subcommands of SENTINEL.
    const conf = ['user default on nopass ~* &* +@all -sentinel +sentinel|get-master-addr-by-name +sentinel|sentinels'];
    await sentinelOf(before, 7, conf);
    await sentinelOf(after, 6, conf);
    await sentinelOf(after, 6, conf);
    const locks = await serviceOn(target());
    expect(await hasLocksOn(after, locks)).toBe(true);
    await locks.close();
  });
});

it('every new process uses the newest primary, although the first sentinel is outdated', async () => {
  await sentinelOf(before, 1);
  await sentinelOf(after, 2);
  await sentinelOf(after, 2);
  const holder = await serviceOn(after.url);
  const lock = await holder.acquire('k');
  const hosts = addresses().map(({ host, port }) => `${host}:${port}`);
  const targets = [
    ...Object.values(ways).map((way) => way()),
    { url: `redis://${hosts.join()}?sentinel=${NAME}` },
    { options: { sentinels: addresses(), name: NAME } },
    { client: own(new Redis({ sentinels: addresses(), name: NAME, role: 'slave', lazyConnect: true })) },
  ];
  for (const target of targets) {
    const locks = await serviceOn(target);
    expect(await locks.tryAcquire('k')).toBeNull();
    await locks.close();
  }
  await lock.release();
  await holder.close();
});

it('sentinels have their own credentials, and a wrong password fails the boot without being logged', async () => {
  await sentinelOf(after, 1, ['user default off', 'user watcher on >s3cret ~* &* +@all']);
  const natMap = (): null => null;
  const options = { sentinels: addresses(), name: NAME, lazyConnect: true, sentinelUsername: 'watcher', natMap };
  for (const Client of [Redis, Redis5, Valkey] as unknown as (typeof Redis)[]) {
    const locks = await serviceOn({ client: own(new Client({ ...options, sentinelPassword: 's3cret' })) });
    expect(await hasLocksOn(after, locks)).toBe(true);
    await locks.close();
    const boot = serviceOn({ client: own(new Client({ ...options, sentinelPassword: 'm1staken' })) });
    const error = inspect(await boot.catch((reason: unknown) => reason), { depth: 10 });
    expect(error).toMatch(/^LockConfigError.*check the user and password/);
    expect(error).not.toContain('m1staken');
  }
});

it.each(['options', 'a client of node-redis'])(
  'a primary without replicas is left if it was replaced: %s',
  async (way) => {
    const sentinel = await sentinelOf(before, 1);
    const locks = await serviceOn({ ...ways[way]!(), grace: '5s' }, { ttl: 5_000 });
    expect(await hasLocksOn(before, locks)).toBe(true);
    // Point the sentinel at the new primary with REMOVE and MONITOR, so that it announces no failover to its subscribers.
    await sentinel.command('sentinel', 'remove', NAME);
    await sentinel.command('sentinel', 'monitor', NAME, after.host, after.port, 1);
    try {
      await before.command('config', 'set', 'min-replicas-to-write', 1);
      await until('locks on the new primary', () => hasLocksOn(after, locks));
    } finally {
      await before.command('config', 'set', 'min-replicas-to-write', 0);
    }
    await locks.close();
  },
);
