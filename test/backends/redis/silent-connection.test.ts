import { LockUnavailableError } from '../../../lib/core/errors';
import type { LockService } from '../../../lib/core/lock-service';
import { startCluster } from '../../support/servers/cluster';
import { startSentinel } from '../../support/servers/sentinel';
import { until, untilRenewed } from '../../support/servers/until';
import { clientOf, proxiesOf, proxyOf, serviceOn, timed, useRedis } from './support';

const redis = useRedis();

const commandTimeout = '1s';
/** In ms: `commandTimeout` plus a margin for a busy machine, but less than ioredis's connect timeout of 10 s. */
const SOON = 8_000;

/** Makes an attempt that normally fails. It may succeed if the connection is replaced in time for the client to resend the request. */
async function attemptMayFail(locks: LockService): Promise<void> {
  await locks.tryAcquire('k').then(
    (lock) => lock?.release(),
    (error: unknown) => expect(error).toBeInstanceOf(LockUnavailableError),
  );
}

describe('a silent connection', () => {
  it.each([0, 1])('is replaced until one answers; silent ones after it: %i', async (andNext) => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout });
    await locks.run('before', () => undefined);
    proxy.silence(undefined, andNext);
    await attemptMayFail(locks);
    const took = await timed(() => until('locks again', () => locks.run('k', () => true), 15_000));
    expect(took).toBeLessThan(SOON);
  });

  it('is replaced by the next call, which gets its lock', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout: '6s' }, { ttl: 60_000 });
    await locks.run('before', () => undefined);
    proxy.silence();
    await locks.run('k', () => undefined);
  });

  it('does not end a lock that is held', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout }, { ttl: 15_000 });
    const lock = await locks.acquire('k');
    proxy.silence();
    await untilRenewed(lock);
    await lock.release();
  });

  it('is replaced for a client that was passed in, which stays open', async () => {
    const proxy = await proxyOf(redis.server);
    const client = clientOf(proxy.url);
    const locks = await serviceOn({ client, commandTimeout: '6s' }, { ttl: 60_000 });
    await client.ping();
    const closed = jest.fn();
    client.on('close', closed);
    proxy.silence();
    await locks.run('k', () => undefined);
    expect(closed).not.toHaveBeenCalled();
  });
});

it('behind Sentinel, a silent connection is replaced', async () => {
  const group = await startSentinel();
  try {
    const primary = (await group.primary())!;
    const proxy = await proxyOf(primary);
    const { host, port } = proxy;
    const locks = await serviceOn({
      sentinels: group.sentinels.map((each) => ({ host: each.host, port: each.port })),
      name: group.name,
      commandTimeout,
      options: { natMap: { [`${primary.host}:${primary.port}`]: { host, port } } },
    });
    await locks.run('before', () => undefined);
    proxy.silence();
    await attemptMayFail(locks);
    await until('locks again', () => locks.run('k', () => true), SOON);
  } finally {
    await group.stop();
  }
});

it('on a Cluster, only the silent connection is replaced', async () => {
  const cluster = await startCluster();
  try {
    const { proxies, options } = await proxiesOf(cluster);
    // Use a long timeout. Otherwise a slow reply on a busy machine would make the backend replace a healthy connection too.
    const locks = await serviceOn({ ...options, commandTimeout: '6s' });
    const keys = Array.from({ length: 12 }, (_, i) => `k${i}`); // some on each node
    for (const key of keys) await locks.run(key, () => undefined);
    const ids = (node: number): Promise<unknown> => cluster.nodes[node]!.command('client', 'list', 'type', 'normal');
    const [silent, other] = [lockConnectionIds(await ids(0)), lockConnectionIds(await ids(1))];
    proxies[0]!.silence();
    await Promise.all(keys.map((key) => locks.run(key, () => true, { waitTimeout: 0 }).catch(() => false)));
    const another = async (): Promise<boolean> => {
      for (const key of keys) await locks.run(key, () => undefined);
      return lockConnectionIds(await ids(0)).some((id) => !silent.includes(id));
    };
    await until('locks again, through another connection', another, SOON);
    expect(allOf(await ids(1))).toEqual(expect.arrayContaining(other));
  } finally {
    await cluster.stop();
  }
});

/** Returns the ids of the connections whose last command was the lock script. */
function lockConnectionIds(list: unknown): string[] {
  return allOf(String(list).replace(/^(?!.*cmd=evalsha).*$/gm, ''));
}

function allOf(list: unknown): string[] {
  return String(list).match(/(?<=^id=)\d+/gm) ?? [];
}
