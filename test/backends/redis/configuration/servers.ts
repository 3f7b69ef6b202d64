import { Redis } from 'ioredis';
import { LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { type RedisCluster, startCluster } from '../../../support/servers/cluster';
import { freePort, HOST } from '../../../support/servers/ports';
import { type SentinelGroup, startSentinel } from '../../../support/servers/sentinel';
import { startOldRedis } from './old-server';
import { bootWith } from './rejected-configurations';

/** Defines tests for servers that are unreachable or of the wrong kind, with the test file's version of ioredis. */
export function servers(): void {
  let group: SentinelGroup;
  let cluster: RedisCluster;

  beforeAll(async () => {
    [group, cluster] = await Promise.all([startSentinel(), startCluster()]);
  });
  afterAll(() => Promise.all([group, cluster].map((each) => each?.stop())));

  // These tests run first, because ioredis keeps timers running for 2 s after a failed connection.
  describe('without a server, the boot warns, and locks are unavailable in time', () => {
    test.each(['url', 'cluster', 'sentinels'] as const)('%s', async (source) => {
      const nowhere = { host: HOST, port: await freePort() };
      const target = {
        url: { url: `redis://${HOST}:${nowhere.port}` },
        cluster: { cluster: [nowhere] },
        sentinels: { sentinels: [nowhere] },
      }[source];
      const backend = redisBackend({ commandTimeout: 300, ...target });
      expect(await bootWith({ commandTimeout: 300, ...target })).toEqual([
        expect.stringMatching(/not available yet \(.*\): until it is, every lock fails with LockUnavailableError\.$/),
      ]);
      const locks = new LockService({ backend });
      const start = performance.now();
      await expect(locks.acquire('k')).rejects.toThrow(/could not be acquired: Redis did not answer within 300 ms/);
      expect(performance.now() - start).toBeLessThan(10_000);
      await locks.close();
    });
  });

  test('with a replica, the boot fails and names the primary', async () => {
    const [primary, replica] = group.nodes;
    await expect(bootWith(replica!.url)).rejects.toThrow(
      `This server is a replica of ${HOST}:${primary!.port}. Connect to the primary`,
    );
  });

  test('with a sentinel instead of a server, the boot fails and says what to do', async () => {
    await expect(bootWith(group.sentinels[0]!.url)).rejects.toThrow('Connect with a URL that names the primary');
  });

  test('with a server instead of a sentinel, the boot fails and says what to do', async () => {
    const { host, port } = group.nodes[0]!;
    const promise = bootWith({ sentinels: [{ host, port }], name: group.name });
    await expect(promise).rejects.toThrow(
      '"sentinels", or a URL with "sentinel=", must have the addresses of sentinels',
    );
  });

  test('with a name that the sentinels do not know, the boot fails and says what to do', async () => {
    const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }));
    await expect(bootWith({ sentinels })).rejects.toThrow(
      'set "name", or "sentinel=" in the URL, to the name of the primary',
    );
  });

  test.each(['5.0.14', '6.0.20'])('with Redis %s, the boot fails and says which version it needs', async (version) => {
    const old = await startOldRedis(version);
    try {
      await expect(bootWith(old.url)).rejects.toThrow(
        `nestlock supports Redis 7 or newer, found ${version}. Upgrade the server.`,
      );
    } finally {
      old.close();
    }
  });

  test.each([
    ['a URL', (url: string) => url],
    ['a client', (url: string) => new Redis(url)],
  ])('with a single node of a Cluster, the boot fails and says what to do: %s', async (_, target) => {
    const given = target(cluster.nodes[0]!.url);
    await expect(bootWith(given)).rejects.toThrow('node of a Cluster. Connect with redisBackend({ cluster: [');
    if (typeof given !== 'string') given.disconnect();
  });

  test('with a single server instead of a Cluster, the boot fails and says what to do', async () => {
    const { host, port } = group.nodes[0]!;
    const promise = bootWith({ cluster: [{ host, port }] });
    await expect(promise).rejects.toThrow('for a single server, use redisBackend({ url }) instead of { cluster }');
  });

  test('with a database that does not exist, the boot fails and says what to do', async () => {
    const promise = bootWith(`${group.nodes[0]!.url}/99`);
    await expect(promise).rejects.toThrow('choose a database that exists');
  });
}
