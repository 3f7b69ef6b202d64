import { redisBackend } from '../../../lib/backends/redis';
import type { RedisServer } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { claimOf, keysIn, serviceOn, useRedis } from './support';

const redis = useRedis();
const SHARED = '{nestlock:k}:shared';
const PERMITS = '{nestlock:k}:permits';
const ttl = 9_000;

/** Simulates how the Lua script of an older release stores and checks the permit limits of shared holders. */
interface Release {
  hold(server: RedisServer, id: string, permits: number): Promise<unknown>;
  leave(server: RedisServer, id: string): Promise<unknown>;
  /** Returns whether that release would grant the lock to another shared holder with this many permits. */
  isFree(server: RedisServer, permits: number): Promise<boolean>;
}

const releases: Record<string, Release> = {
  'limits in a key of their own, and no other scores than expiries': {
    async hold(server, id, permits) {
      await server.command('zadd', SHARED, Date.now() + 60_000, id);
      await server.command('zadd', PERMITS, permits, id);
    },
    async leave(server, id) {
      await server.command('zrem', SHARED, id);
      await server.command('zrem', PERMITS, id);
    },
    async isFree(server, permits) {
      await server.command('zremrangebyscore', SHARED, '-inf', Date.now());
      const holders = (await server.command('zcard', SHARED)) as number;
      const [, lowest = Infinity] = ((await server.command('zrange', PERMITS, 0, 0, 'withscores')) as string[]).flat();
      return holders < Math.min(permits, Number(lowest));
    },
  },
  'limits beside the holders': {
    async hold(server, id, permits) {
      await server.command('zadd', SHARED, Date.now() + 60_000, id, permits, `max ${id}`);
    },
    leave: (server, id) => server.command('zrem', SHARED, id, `max ${id}`),
    async isFree(server, permits) {
      const holders = (await server.command('zcount', SHARED, 1e9, '+inf')) as number;
      const [, lowest = Infinity] = ((await server.command('zrange', SHARED, 0, 0, 'withscores')) as string[]).flat();
      return holders < Math.min(permits, Number(lowest));
    },
  },
};

describe.each(Object.entries(releases))('processes of an older release, with %s', (_, older) => {
  it('have their limits respected', async () => {
    const { server } = redis;
    const locks = await serviceOn(server.url, { ttl });
    await older.hold(server, 'one', 2);
    await older.hold(server, 'other', 5);
    expect(await locks.tryAcquire('k', { permits: 5 })).toBeNull();
    expect(await locks.tryAcquire('k', { mode: 'shared' })).toBeNull();
    await older.leave(server, 'other');
    const lock = await locks.acquire('k', { permits: 5 });
    expect(await locks.tryAcquire('k', { permits: 5 })).toBeNull();
    await older.leave(server, 'one');
    await (await locks.acquire('k', { permits: 5 })).release();
    await lock.release();
  });

  it('respect the limits of the present release as long as it holds the lock', async () => {
    const { server } = redis;
    const locks = await serviceOn(server.url, { ttl });
    const [one, other] = [await locks.acquire('k', { permits: 2 }), await locks.acquire('k', { permits: 5 })];
    let left = 0;
    await until('a renewal of the limits', async () => {
      const before = left;
      left = (await server.command('pttl', PERMITS)) as number;
      return before > 0 && left > before;
    });
    expect(await older.isFree(server, 5)).toBe(false);
    // The limit of 2 permits must still apply, even if `older.isFree()` has removed entries from the stored limits.
    expect(await locks.tryAcquire('k', { permits: 5 })).toBeNull();
    await other.release();
    expect(await older.isFree(server, 5)).toBe(true);
    await one.release();
    expect(await keysIn(server)).toEqual([]);
  });
});

it('a limit ends with its holder, even if an older release has removed only the holder', async () => {
  const { server } = redis;
  const locks = await serviceOn(server.url, { ttl });
  const [one, other] = [await locks.acquire('k', { permits: 3 }), await locks.acquire('k', { permits: 3 })];
  await server.command('zadd', PERMITS, 1, 'gone');
  await (await locks.acquire('k', { permits: 3 })).release();
  expect(await server.command('zscore', PERMITS, 'gone')).toBeNull();
  await one.release();
  await other.release();
});

it('the limit of a dead holder ends with its lease', async () => {
  const { server } = redis;
  const backend = redisBackend({ url: server.url, commandTimeout: '10s' });
  const dead = (): Promise<unknown> =>
    backend.acquire(claimOf({ key: 'nestlock:k', mode: 'shared', permits: 1, ttl: 1_000 })); // the lease is never renewed
  await dead();
  const lock = await (await serviceOn(server.url, { ttl })).acquire('k', { permits: 2 });
  expect(await server.command('zrange', PERMITS, 0, -1)).toHaveLength(1);
  await lock.release();
  await dead();
  await until('keys that have expired', async () => (await keysIn(server)).length === 0);
  await backend.close!();
});
