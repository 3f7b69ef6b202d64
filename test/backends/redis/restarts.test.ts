// A server that restarts, with the default options. For the option `grace`, see grace.test.ts.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import Redis5 from 'ioredis5';
import { createClient } from 'redis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import { keysOf } from '../../../lib/backends/redis/keys';
import { SCRIPT } from '../../../lib/backends/redis/script';
import type { LockService } from '../../../lib/core/lock-service';
import { lockStore } from '../../../lib/lock-store';
import { freePort } from '../../support/servers/ports';
import { TcpProxy } from '../../support/servers/proxy';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import {
  claimOf,
  follow,
  markWaiterAlive,
  others,
  proxyOf,
  queued,
  serviceOn,
  timed,
  untilNotifiable,
  useRedis,
} from './support';

const redis = useRedis();

/** A lower bound for the delay of new locks, in ms. */
const DELAY = 1_900;

const CLIENTS: Readonly<Record<string, (url: string) => RedisBackendOptions>> = {
  'ioredis 6': (url) => ({ url }),
  'ioredis 5': (url) => ({ client: new Redis5(url, { lazyConnect: true }) }),
  'node-redis': (url) => ({ client: createClient({ url }) }),
};

async function exists(key: string, server = redis.server): Promise<boolean> {
  return (await server.command('exists', `{nestlock:${key}}`)) === 1;
}

/** Resolves once the service has restored its locks, since it sends nothing else before. */
async function untilRestored(locks: LockService): Promise<void> {
  await until('the restored locks', () => locks.inspect('any'));
}

async function restartWithData(server: RedisServer): Promise<void> {
  await server.command('save');
  await server.kill();
  await server.start();
}

describe.each(Object.entries(CLIENTS))('with %s', (_, target) => {
  test('a restart without data keeps a held lock, which then passes to its waiter', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const holder = await serviceOn(target(server.url));
    const waiter = await serviceOn({ ...target(proxy.url), commandTimeout: '2m' });
    const lock = await holder.acquire('k');
    const waiting = waiter.run('k', ({ fencingToken }) => fencingToken, { waitTimeout: Infinity });
    await queued(server, 'k');

    proxy.cut();
    await server.restartEmpty();
    await untilRestored(holder);
    await proxy.restore();
    await queued(server, 'k');

    expect(lock.held).toBe(true);
    await lock.release();
    expect(await waiting).toBeGreaterThan(lock.fencingToken);
  });

  test('a new lock is delayed after a restart, even in a call that does not wait', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const locks = await serviceOn(target(proxy.url));
    proxy.cut();
    await server.restartEmpty();

    const ms = await timed(async () => {
      await proxy.restore();
      expect(await locks.tryRun('k', () => 1)).toEqual({ ran: true, result: 1 });
    });
    expect(ms).toBeGreaterThan(DELAY);
  });

  test('a call succeeds if the reply to its release is lost in a restart that keeps the data', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const locks = await serviceOn({ ...target(proxy.url), commandTimeout: '2m' }, { ttl: '5m' });
    const other = await serviceOn(server.url);
    await locks.run('k', () => undefined); // loads the script

    const call = locks.run('k', () => proxy.drop('replies'));
    await until('the release', () => proxy.dropped > 0);
    await other.run('k', () => undefined); // so that the lock cannot be restored
    await restartWithData(server);
    await proxy.restore();
    await expect(call).resolves.toBeUndefined();
  });
});

test('a promoted replica counts as another server, although its run_id is known', async () => {
  const { server } = redis;
  const primary = await startRedis();
  const proxy = await proxyOf(server);
  const locks = await serviceOn(proxy.url);
  const lock = await locks.acquire('k');

  proxy.cut();
  await follow(server, primary); // discards the lock
  await server.command('replicaof', 'no', 'one');
  await primary.stop();
  await proxy.restore();

  await untilRestored(locks);
  expect(await exists('k')).toBe(true);
  await lock.release();
});

test('the delay begins only when the server accepts writes', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const locks = await serviceOn({ url: proxy.url, commandTimeout: '2m' });
  proxy.cut();
  await server.restartEmpty();
  await server.command('replicaof', server.host, await freePort());
  await proxy.restore();

  const call = locks.run('k', () => performance.now());
  await sleep(4_000);
  const promotedAt = performance.now();
  await server.command('replicaof', 'no', 'one');
  expect((await call) - promotedAt).toBeGreaterThan(DELAY);
});

test('a server that accepts no writes still answers reads', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const locks = await serviceOn({ url: proxy.url, commandTimeout: '2s' });
  proxy.cut();
  await server.restartEmpty();
  await server.command('config', 'set', 'min-replicas-to-write', 1);
  await proxy.restore();

  expect(await until('an inspection', () => locks.inspect('k'), 30_000)).toEqual({ holders: [], waiters: 0 });
  await server.command('config', 'set', 'min-replicas-to-write', 0);
});

test('with "replicas", a server without replicas gets its locks back, and releases them', async () => {
  const { server } = redis;
  const replica = await startRedis();
  await follow(replica, server);
  const locks = await serviceOn({ url: server.url, commandTimeout: '30s', replicas: { atLeast: 1 } });
  const lock = await until('the lock', () => locks.acquire('k'));
  await replica.stop();

  await server.restartEmpty();
  await until('the restored lock', () => exists('k'));
  await lock.release();
  expect(await exists('k')).toBe(false);
});

test('a lost connection does not begin the delay again', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const locks = await serviceOn(proxy.url);
  await server.restartEmpty();
  await untilRestored(locks);

  const cutting = setInterval(() => proxy.cut(others), 1_500); // as the server's `timeout` does
  await until('a lock', () => locks.run('k', () => true), 40_000).finally(() => clearInterval(cutting));
});

test('a first connection, and a reconnection to the same server, restore and delay nothing', async () => {
  const { server } = redis;
  let sent = '';
  const record = (request: Buffer): Buffer => {
    sent += request.toString();
    return request;
  };
  const proxy = new TcpProxy(server, await freePort(), { rewrite: record });
  await proxy.restore();
  const locks = await serviceOn(proxy.url);
  await locks.run('k', () => undefined);

  await server.command('flushall');
  proxy.cut(others);
  await locks.run('k', () => undefined);
  expect(sent).not.toMatch(/^probe\r$/m);

  await server.restartEmpty();
  await locks.run('k', () => undefined);
  expect(sent).toMatch(/^probe\r$/m);
  await locks.close();
  await proxy.close();
});

test('locks work behind a proxy that disconnects when it receives INFO', async () => {
  const { server } = redis;
  const refuseInfo = (request: Buffer): Buffer => {
    if (/^\*1\r\n\$4\r\ninfo\r\n/im.test(request.toString())) proxy.cut(others);
    return request;
  };
  const proxy: TcpProxy = new TcpProxy(server, await freePort(), { rewrite: refuseInfo });
  await proxy.restore();
  const locks = await serviceOn({ client: createClient({ url: proxy.url }), notifications: false });

  await expect(locks.run('k', () => 1)).resolves.toBe(1);
  await server.restartEmpty();
  await expect(locks.run('k', () => 2)).resolves.toBe(2);
  await locks.close();
  await proxy.close();
});

test('behind a proxy, a shard that is down does not stop the locks of the others', async () => {
  const { server } = redis;
  let isDown = false;
  // The server answers these commands with an unknown error, as a proxy does for a dead shard.
  const failShard = (request: Buffer): Buffer => {
    const isForShard = /\{nestlock:(dead)?\}/.test(request.toString());
    return isDown && isForShard ? Buffer.from('EVAL "return redis.error_reply(\'upstream failure\')" 0\r\n') : request;
  };
  const proxy = new TcpProxy(server, await freePort(), { rewrite: failShard });
  await proxy.restore();
  const locks = await serviceOn({ url: proxy.url, notifications: false, commandTimeout: '2s' }, { ttl: '10m' });
  const lock = await until('a lock', () => locks.acquire('dead'));

  isDown = true;
  proxy.cut(others);
  await until('a lock on another shard', () => locks.run('k', () => true), 60_000);

  isDown = false;
  await lock.release();
  await locks.close();
  await proxy.close();
});

test.each(['20', 'null'])(
  'an unanswered request is not resent before the restore, with maxRetriesPerRequest=%s',
  async (retries) => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const backend = redisBackend({ url: `${proxy.url}?maxRetriesPerRequest=${retries}`, commandTimeout: '2m' });
    const holder = await serviceOn(proxy.url, { backend, ttl: '10m' });
    const other = await serviceOn(proxy.url, { backend });
    const lock = await holder.acquire('k');

    proxy.drop('requests');
    const attempt = other.tryAcquire('k');
    await until('the request', () => proxy.dropped > 0);
    await server.restartEmpty();
    await proxy.restore();

    expect(await attempt).toBeNull();
    expect(lock.held).toBe(true);
    await lock.release();
  },
);

test('a lock whose detach() has failed is restored', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const locks = await serviceOn({ url: proxy.url, commandTimeout: '2s' }, { ttl: '10m' });
  const lock = await until('the lock', () => locks.acquire('k'));

  proxy.hold('requests');
  await expect(locks.detach(lock, { ttl: '1h' })).rejects.toThrow('Redis');
  await proxy.restore();
  await untilRestored(locks); // its reply follows the reply to the request that restores the ttl

  await server.restartEmpty();
  await untilRestored(locks);

  expect([lock.held, await exists('k')]).toEqual([true, true]);
  await lock.release();
});

test('thousands of locks are restored', async () => {
  const locks = await serviceOn({ url: redis.server.url, commandTimeout: '1m' }, { ttl: '5m' });
  const keys = Array.from({ length: 2_500 }, (_, i) => `k${i}`);
  const held = await Promise.all(keys.map((key) => locks.acquire(key)));

  await redis.server.restartEmpty();
  await untilRestored(locks);
  expect(await redis.server.command('keys', '{nestlock:k*}')).toHaveLength(keys.length);
  await Promise.all(held.map((lock) => lock.release()));
});

test('during the delay, a release grants nothing to the waiters in an old snapshot', async () => {
  const { server } = redis;
  const late = await proxyOf(server);
  const options = { commandTimeout: '2m', notifications: false };
  const earlier = await serviceOn(server.url);
  const holder = await serviceOn({ url: late.url, ...options });
  const waiter = await serviceOn({ url: late.url, ...options });

  const first = await earlier.acquire('k');
  const acquiring = holder.acquire('k');
  await queued(server, 'k');
  const waiting = waiter.run('k', () => undefined, { waitTimeout: Infinity });
  await queued(server, 'k', 2);
  await server.command('save');
  await first.release();
  const lock = await acquiring;

  late.cut();
  await server.kill();
  const restartedAt = performance.now();
  await server.start();
  const fence = (): Promise<unknown> => server.command('get', '{nestlock:k}:fence');
  await until('the repeated release', async () => !(await exists('k')) || Number(await fence()) > lock.fencingToken);
  const isGranted = Number(await fence()) > lock.fencingToken;
  const isDelayOver = performance.now() - restartedAt > DELAY;
  expect(isGranted && !isDelayOver).toBe(false);

  await late.restore();
  await lock.release().catch(() => undefined); // the holder has stayed away for too long
  await waiting;
});

test('a grant that is notified during the delay counts only after it', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const holder = await serviceOn(server.url, { ttl: '5m' });
  const waiter = await serviceOn({ url: proxy.url, commandTimeout: '2m' }, { ttl: '5m' });
  const lock = await holder.acquire('k');
  const waiting = waiter.run('k', () => performance.now(), { waitTimeout: Infinity });
  await untilNotifiable(server, 'k');

  proxy.cut();
  await restartWithData(server);
  await holder.run('other', () => undefined); // ends the holder's delay
  const reconnectedAt = performance.now();
  await proxy.restore();
  await until('the subscription', async () => ((await server.command('pubsub', 'channels')) as []).length > 0);
  await markWaiterAlive(server, 'k');
  await lock.release();
  expect((await waiting) - reconnectedAt).toBeGreaterThan(DELAY);
});

describe('shared locks', () => {
  test('are restored in any order, even after a newer holder has released its own', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [older, newer] = [await serviceOn(proxy.url), await serviceOn(server.url)];
    const first = await older.acquire('k', { permits: 2 });
    const second = await newer.acquire('k', { permits: 2 });

    proxy.cut();
    await server.restartEmpty();
    await untilRestored(newer);
    await server.command('pexpire', '{nestlock:k}:claims', 600_000); // however slow the machine is
    await second.release();
    await proxy.restore();
    await untilRestored(older);

    expect(first.held).toBe(true);
    expect(await server.command('exists', '{nestlock:k}:shared')).toBe(1);
    await first.release();
    await server.command('del', '{nestlock:k}:claims');
  });

  test('are lost if a writer has run meanwhile, even if other readers have followed', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [late, other] = [await serviceOn(proxy.url), await serviceOn(server.url)];
    const lock = await late.acquire('k', { mode: 'shared' });

    proxy.cut();
    await server.restartEmpty();
    await other.run('k', () => undefined);
    const reader = await other.acquire('k', { mode: 'shared' });
    await proxy.restore();
    await untilRestored(late);

    expect(lock.signal.reason).toMatchObject({ reason: 'stolen' });
    await reader.release();
  });
});

describe('a lock that has ended does not come back:', () => {
  async function expectNotRestored(locks: LockService): Promise<void> {
    await redis.server.restartEmpty();
    await untilRestored(locks);
    expect(await exists('k')).toBe(false);
  }

  test('a ticket that another process has resumed and released', async () => {
    const [producer, worker] = [await serviceOn(redis.server.url), await serviceOn(redis.server.url)];
    const ticket = await producer.detach(await producer.acquire('k'));
    const lock = await worker.resume(ticket);
    await lock.release();
    await worker.close();
    await expectNotRestored(producer);
  });

  /** Acquires a lock with a long ttl. Returns the request with which a finished tick leaves it in the store for 10 ms. */
  async function finishedTick(url: string, commandTimeout = '10s') {
    const backend = redisBackend({ url, commandTimeout });
    const locks = await serviceOn(url, { backend });
    const claim = claimOf({ key: 'nestlock:k', holder: randomUUID(), ttl: 600_000 });
    await until('the lock', () => backend.acquire(claim));
    const leave = () => backend.resume!({ ...claim, holder: randomUUID(), from: claim.holder, ttl: 10 });
    return { locks, leave };
  }

  test('the lock of a finished tick', async () => {
    const { locks, leave } = await finishedTick(redis.server.url);
    await leave();
    await sleep(20);
    await expectNotRestored(locks);
  });

  test('the lock of a finished tick that is still in the snapshot', async () => {
    const { server } = redis;
    const { locks, leave } = await finishedTick(server.url);
    await server.command('save');
    await leave();
    await sleep(20);

    await server.kill();
    await server.start();
    await locks.run('other', () => undefined);

    expect(await exists('k')).toBe(false);
  });

  test('the lock of a tick that has finished during the outage', async () => {
    const proxy = await proxyOf(redis.server);
    const { locks, leave } = await finishedTick(proxy.url, '2s');
    proxy.cut();
    await expect(leave()).rejects.toThrow('Redis');
    await redis.server.restartEmpty();
    await proxy.restore();
    await untilRestored(locks);
    expect(await exists('k')).toBe(false);
  });

  test('a released lock of lockStore(), while a held one is restored', async () => {
    const backend = redisBackend({ url: redis.server.url, commandTimeout: '10s' });
    const locks = await serviceOn(redis.server.url, { backend });
    const store = lockStore(backend);
    for (const key of ['k', 'held']) {
      await store.acquire(key, 'ada', 600_000);
      await store.renew(key, 'ada', 600_000);
    }
    await store.release('k', 'ada');

    await expectNotRestored(locks);
    expect(await store.release('held', 'ada')).toBe(true);
    await store.onApplicationShutdown();
  });

  test('a force-released lock whose holder has noticed the loss', async () => {
    const backend = redisBackend({ url: redis.server.url, commandTimeout: '10s' });
    const locks = await serviceOn(redis.server.url, { backend });
    const grant = await backend.acquire(claimOf({ key: 'nestlock:k', holder: randomUUID(), ttl: 600_000 }));
    await locks.free('k');
    expect(await backend.renew([grant!])).toEqual([null]);
    await expectNotRestored(locks);
  });

  test('a force-released lock of lockStore() whose renewal has failed', async () => {
    const backend = redisBackend({ url: redis.server.url, commandTimeout: '10s' });
    const locks = await serviceOn(redis.server.url, { backend });
    const store = lockStore(backend);
    await store.acquire('k', 'ada', 600_000);
    await locks.free('k');
    expect(await store.renew('k', 'ada', 600_000)).toBe(false);

    await expectNotRestored(locks);
    await store.onApplicationShutdown();
  });

  test('a ticket whose worker hangs after maxHold, and that another worker has finished', async () => {
    const [hanging, next] = [await serviceOn(redis.server.url), await serviceOn(redis.server.url)];
    const ticket = await next.detach(await next.acquire('k'), { ttl: '1h' });
    const lock = await hanging.resume(ticket, { maxHold: 50 });
    await until('maxHold', () => lock.signal.aborted);
    const retried = await next.resume(ticket);
    await retried.release();
    await next.close();

    await expectNotRestored(hanging);
    await lock.release().catch(() => undefined);
  });

  test('a force-released minHold that outlasts its fence key', async () => {
    const { server } = redis;
    const [app, operator] = [await serviceOn(server.url), await serviceOn(server.url)];
    await app.run('k', () => undefined, { minHold: '24h' });
    await operator.free('k');
    await server.command('del', '{nestlock:k}:fence'); // an hour has passed

    await restartWithData(server);
    await untilRestored(app);
    expect(await exists('k')).toBe(false);
    await app.close();
    await server.command('flushall');
  });

  test('a lock that is only in the snapshot, long before the last release', async () => {
    const { server } = redis;
    const locks = await serviceOn(server.url, { ttl: '10m' });
    await locks.run('k', () => server.command('save'));
    await sleep(5_100);
    await locks.run('other', () => undefined);

    await server.kill();
    await server.start();
    await locks.run('other', () => undefined);
    expect(await exists('k')).toBe(false);
  });
});

test('a holder from hours ago does not displace another whose fence key has expired', async () => {
  const { server } = redis;
  const twoHoursAgo = String((Date.now() - 7_200_000) * 1_000);
  const reclaim = (last: string) =>
    server.command('eval', SCRIPT, 5, ...keysOf('k'), 'reclaimStrictly', 'me', 60_000, last, '-');
  await server.command('set', '{k}', 'rival', 'PX', 60_000);

  expect(await reclaim(twoHoursAgo)).toEqual([0]);
  expect(await reclaim(String(Date.now() * 1_000))).toEqual([1]);
  await server.command('del', '{k}');
});

test('a repeated release does not end a newer lock of the same owner of lockStore()', async () => {
  const proxy = await proxyOf(redis.server);
  const backend = redisBackend({ url: proxy.url, commandTimeout: '10s' });
  const locks = await serviceOn(proxy.url, { backend });
  const store = lockStore(backend);
  await store.acquire('k', 'ada', 600_000);
  await store.release('k', 'ada');
  await store.acquire('k', 'ada', 600_000);
  await store.renew('k', 'ada', 600_000);

  proxy.cut(others);
  await untilRestored(locks);
  await locks.run('other', () => sleep(100));
  expect(await store.release('k', 'ada')).toBe(true);
  await store.onApplicationShutdown();
});

describe('during the delay', () => {
  test('a closing process shortens its lock to the rest of minHold', async () => {
    const { server } = redis;
    const app = await serviceOn(server.url, { shutdownTimeout: 1_000 });
    await app.run('k', () => undefined, { ttl: '10m', minHold: '5m' });

    await restartWithData(server);
    await untilRestored(app);
    await app.close();
    await until('the shorter ttl', async () => Number(await server.command('pttl', '{nestlock:k}')) <= 300_000, 20_000);
    await server.command('flushall');
  });

  test.each(['closes', 'exits'])('a released lock passes to its waiter, even if its process %s', async (ending) => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const app = await serviceOn(proxy.url, { ttl: '10m' });
    const waiter = await serviceOn({ url: server.url, commandTimeout: '2m' }, { ttl: '10m' });
    const lock = await app.acquire('k');
    const waiting = waiter.run('k', () => 'ran', { waitTimeout: '60s' });
    await untilNotifiable(server, 'k');

    proxy.cut();
    await restartWithData(server);
    await waiter.run('other', () => sleep(500)); // ends the waiter's delay, after which it retries only rarely
    await proxy.restore();
    await untilRestored(app);
    await lock.release();
    if (ending === 'closes') await app.close();
    else proxy.cut();
    expect(await waiting).toBe('ran');
  });
});
