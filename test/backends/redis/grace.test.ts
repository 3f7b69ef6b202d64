import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';
import { LockUnavailableError } from '../../../lib/core/errors';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until, untilRenewed } from '../../support/servers/until';
import { clientOf, follow, proxyOf, queued, serviceOn, SHORT, timed, useRedis, workerOn } from './support';

const redis = useRedis();
const MEMBERS = '{nestlock:}:members';
const commandTimeout = '3s';

/** A grace period longer than any test, in ms. It ends early once all processes have reconnected. */
const LONG = 60_000;

// Without a flush, the server would still list the previous test's processes as members.
beforeEach(() => redis.server.command('flushall'));

const serviceWithGrace = (url: string, grace = LONG): Promise<LockService> =>
  serviceOn({ url, grace, commandTimeout }, { ttl: grace });

/** Expects that the server refuses new locks during the grace period. Retries on the connection errors that come before that. */
async function expectRefused(locks: LockService): Promise<void> {
  let isAnswered = false;
  await until('the refusal', async () => {
    const error = await locks.tryAcquire('k').catch((reason: LockUnavailableError) => reason);
    isAnswered ||= !(error instanceof LockUnavailableError);
    return isAnswered || /no new locks since a failover, until all processes/.test(String(error));
  });
  expect(isAnswered).toBe(false);
}

/** Expects that `other` cannot get the lock, both while the holder is unreachable and after `reconnect` has restored its connection. */
async function expectCompatible(lock: Lock, other: LockService, reconnect: () => Promise<unknown>): Promise<void> {
  await expectRefused(other);
  await reconnect();
  await other.run('free', () => undefined, { waitTimeout: '60s' });
  expect(await other.tryAcquire('k')).toBeNull();
  expect(lock.held).toBe(true);
  await lock.release();
  await other.run('k', ({ fencingToken }) => expect(fencingToken).toBeGreaterThan(lock.fencingToken));
}

/** Runs the action, then kills the server and restarts it with the data from before the action. */
async function withLostWrites<T>(server: RedisServer, action: () => Promise<T>): Promise<T> {
  await server.command('save');
  const result = await action();
  await server.kill();
  await server.start();
  return result;
}

/** Returns how many processes have registered as members on the server. */
async function members(): Promise<number> {
  return (await redis.server.command('zcard', MEMBERS)) as number;
}

describe('a server that has lost its latest writes', () => {
  const ways: Readonly<Record<string, (url: string) => Promise<LockService>>> = {
    ioredis: serviceWithGrace,
    'a client of ioredis': (url) => serviceOn({ client: clientOf(url), grace: LONG, commandTimeout }, { ttl: LONG }),
    'node-redis': (url) => serviceOn({ client: createClient({ url }), grace: LONG, commandTimeout }, { ttl: LONG }),
  };

  it.each(Object.entries(ways))('gives no held lock to another process, with %s', async (_, connect) => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, other] = [await connect(proxy.url), await connect(server.url)];
    const lock = await withLostWrites(server, async () => {
      const granted = await holder.acquire('k');
      proxy.cut(); // so that `other` reconnects before the holder
      return granted;
    });
    await expectCompatible(lock, other, () => proxy.restore());
  });

  it('grants a lock neither to a reader, nor to a waiter when the release of an earlier holder is repeated', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, other] = [await serviceWithGrace(proxy.url), await serviceWithGrace(server.url)];
    const waiter = await serviceOn(
      { url: server.url, grace: LONG, commandTimeout, notifications: false },
      { ttl: LONG },
    );
    const earlier = await other.acquire('k');
    const holderOfK = (): Promise<unknown> => server.command('get', '{nestlock:k}');
    const released = await holderOfK();
    const granted = holder.acquire('k');
    await queued(server, 'k');
    const waiting = waiter.run('k', () => undefined, { waitTimeout: Infinity });
    await queued(server, 'k', 2);
    const lock = await withLostWrites(server, async () => {
      await earlier.release();
      return granted.finally(() => proxy.cut());
    });
    const [next] = await until('the release', () => holderOfK().then((id) => id !== released && [id]));
    expect(next).toBeNull();
    await expect(other.tryAcquire('k', { mode: 'shared' })).rejects.toThrow(LockUnavailableError);
    await expectCompatible(lock, other, () => proxy.restore());
    await waiting;
  });

  it('does not keep a lock that a newer holder has had meanwhile', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, other] = [await serviceWithGrace(proxy.url), await serviceOn(server.url)];
    const lock = await holder.acquire('k');
    proxy.cut();
    await server.command('del', '{nestlock:k}');
    await other.run('k', () => undefined); // `other` has no `grace` option, so it does not wait for the holder
    await proxy.restore();
    await until('the loss', () => !lock.held);
    expect(lock.signal.reason).toMatchObject({ reason: 'stolen' });
  });

  it('is told again of a lock that is older than its ttl', async () => {
    const { server } = redis;
    const ttl = 2 * SHORT;
    const lock = await (await serviceWithGrace(server.url)).acquire('k', { ttl });
    await sleep(ttl);
    await untilRenewed(lock);
    await server.restartEmpty();
    await until(
      'the lock, or its loss',
      async () => !lock.held || (await server.command('exists', '{nestlock:k}')) === 1,
    );
    expect(lock.held).toBe(true);
    await lock.release();
    await server.command('del', '{nestlock:}:missing');
  });

  it('gets a lock back with its renewed deadline after a failed detach', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const holder = await serviceWithGrace(proxy.url, 20_000);
    const lock = await holder.acquire('k');
    proxy.hold('both');
    await expect(holder.detach(lock)).rejects.toThrow(LockUnavailableError);
    await proxy.restore();
    for (let renewal = 0; renewal < 2; renewal++) await untilRenewed(lock);
    await server.restartEmpty();
    await until('the restored lock', async () => (await server.command('exists', '{nestlock:k}')) === 1);
    const deadline = performance.now() + lock.remainingTime();
    expect(Number(await server.command('pttl', '{nestlock:k}')) + performance.now()).toBeGreaterThan(deadline);
    expect(lock.held).toBe(true);
    await lock.release();
    await server.command('del', '{nestlock:}:missing');
  });

  it('keeps shared locks and their limits', async () => {
    const { server } = redis;
    const [a, b] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
    const locks = await withLostWrites(server, () =>
      Promise.all([
        a.acquire('k', { permits: 2 }),
        b.acquire('k', { permits: 3 }),
        a.acquire('many', { mode: 'shared' }),
      ]),
    );
    expect(await b.tryAcquire('k', { permits: 3 })).toBeNull();
    expect(await b.tryAcquire('many')).toBeNull();
    const another = await b.acquire('many', { mode: 'shared' });
    expect(locks.every(({ held }) => held)).toBe(true);
    await Promise.all([...locks, another].map((lock) => lock.release()));
  });

  it('keeps a detached lock while its process is there', async () => {
    const { server } = redis;
    const [a, b] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
    const ticket = await withLostWrites(server, async () => a.detach(await a.acquire('k')));
    expect(await b.tryAcquire('k')).toBeNull();
    await (await b.resume(ticket)).release();
  });

  it('waits for a process that does not come back, and no longer than its locks last', async () => {
    const { server } = redis;
    const grace = 8_000;
    const gone = await workerOn({ url: server.url, grace }, { ttl: grace });
    const other = await serviceWithGrace(server.url, grace);
    await withLostWrites(server, async () => {
      await gone.ask('acquire', 'k', {});
      void gone.kill();
    });
    expect(await timed(() => other.run('k', () => undefined, { waitTimeout: '60s' }))).toBeGreaterThan(grace);
  });

  it('lets callers wait for as long as they want to, and says why it grants nothing', async () => {
    const { server } = redis;
    const [gone, other] = [
      await workerOn({ url: server.url, grace: LONG }, { ttl: LONG }),
      await serviceWithGrace(server.url),
    ];
    await withLostWrites(server, async () => gone.kill());
    await until('the first process', async () => (await members()) === 1);
    await expect(other.acquire('k', { waitTimeout: '3s' })).rejects.toThrow(LockUnavailableError);
    await expect(other.tryRun('k', () => undefined, { waitTimeout: 1 })).rejects.toThrow(LockUnavailableError);
    await expectRefused(other);
    await expect(other.tryAcquire('k')).rejects.toThrow(LockUnavailableError);
    await server.command('del', '{nestlock:}:missing');
    await other.run('k', () => undefined);
  });
});

it('a server whose data is old, or whose clock is ahead, waits for all members that it knows', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [holder, other] = [await serviceWithGrace(proxy.url), await serviceWithGrace(server.url)];
  const known = (await server.command('zrange', MEMBERS, 0, -1)) as string[];
  const old = known.flatMap((member) => [1, member]);
  await server.command('zadd', MEMBERS, ...old);
  const lock = await withLostWrites(server, async () => {
    const granted = await holder.acquire('k');
    proxy.cut();
    return granted;
  });
  await expectCompatible(lock, other, () => proxy.restore());
});

it.each(['exclusive', 'shared'] as const)('a reconnection does not undo the renewal of a lock: %s', async (mode) => {
  const { server } = redis;
  const holder = await serviceWithGrace(server.url, 600_000);
  const lock = await holder.acquire('k', { mode });
  // Extend the lease in the server only, as a renewal does before its reply arrives.
  const [shared, end] = ['{nestlock:k}:shared', Date.now() + 3_600_000];
  const [id] = (await server.command('zrange', shared, 0, -1)) as string[];
  await (id ? server.command('zadd', shared, end, id) : server.command('pexpireat', '{nestlock:k}', end));
  await server.command('client', 'kill', 'type', 'normal');
  await until('the reconnection', () => holder.run('other', () => true).catch(() => false));
  expect((await holder.inspect('k')).holders[0]!.remainingTime).toBeGreaterThan(3_000_000);
  await lock.release();
});

it('an empty server gives no held lock to the first process that comes back', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const grace = 20_000; // after a restart without data, new locks are refused for the whole grace period
  const [holder, other] = [await serviceWithGrace(proxy.url, grace), await serviceWithGrace(server.url, grace)];
  const lock = await holder.acquire('k');
  proxy.cut();
  await server.restartEmpty();
  await expectCompatible(lock, other, () => proxy.restore());
});

it('a primary that was replaced, and replaces its successor, gives no held lock to another process', async () => {
  const [a, b] = [redis.server, await startRedis()];
  try {
    const proxy = await proxyOf(a);
    const [holder, other] = [await serviceWithGrace(proxy.url), await serviceWithGrace(a.url)];
    await follow(b, a);
    await b.command('replicaof', 'no', 'one');
    const lock = await holder.acquire('k');
    proxy.cut();
    await follow(a, b);
    await a.command('client', 'kill', 'type', 'normal'); // disconnects all clients, as Sentinel does in a failover
    await a.command('replicaof', 'no', 'one');
    expect(await a.command('exists', '{nestlock:k}')).toBe(0);
    await expectCompatible(lock, other, () => proxy.restore());
  } finally {
    await b.stop();
  }
});

it('a lock that another process has got meanwhile is lost at once, not with the next renewal', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [holder, other] = [await serviceWithGrace(proxy.url), await serviceWithGrace(server.url)];
  const lock = await holder.acquire('k');
  const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve, { once: true }));
  proxy.cut();
  await other.free('k');
  await other.run('k', () => undefined);
  await proxy.restore();
  expect(await timed(() => lost)).toBeLessThan(15_000);
  expect(lock.signal.reason).toMatchObject({ reason: 'stolen' });
});

it('a process that has closed is not waited for, unless its lock lasts longer', async () => {
  const { server } = redis;
  const [a, b] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
  expect(await members()).toBe(2);
  await a.close();
  await until('one member', async () => (await members()) === 1);
  await b.run('k', () => undefined, { minHold: '5s' }).catch(() => undefined);
  await b.close();
  expect(await members()).toBe(1);
});

it('locks work while the memory is full as they do without', async () => {
  const { server } = redis;
  const a = await serviceWithGrace(server.url, 20_000);
  const lock = await a.acquire('k');
  await server.command('config', 'set', 'maxmemory', 1);
  try {
    await server.command('client', 'kill', 'type', 'normal');
    await untilRenewed(lock);
    await lock.release();
  } finally {
    await server.command('config', 'set', 'maxmemory', 0);
  }
});

describe('releases that a server has lost', () => {
  it.each([{}, { grace: LONG }])('are repeated, so that the lock is free at once: %j', async (options) => {
    const { server } = redis;
    const [a, b] = [await serviceOn({ url: server.url, ...options }, { ttl: 60_000 }), await serviceOn(server.url)];
    const lock = await a.acquire('k');
    await withLostWrites(server, () => lock.release());
    await b.run('k', () => undefined, { waitTimeout: '30s' });
  });
});
