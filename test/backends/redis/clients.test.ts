import { Redis, type RedisOptions } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Valkey } from 'iovalkey';
import type { RedisClient } from '../../../lib/backends/redis';
import { createClient } from '../../../lib/backends/redis/connection/connect';
import { resolveRedisOptions } from '../../../lib/backends/redis/connection/options';
import { LockUnavailableError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { clientOf, connectionsTo, onCopy, proxyOf, queued, serviceOn, SHORT, timed, useRedis } from './support';

const redis = useRedis();

/** Returns the number of listeners for each event. */
function listenersOf(client: Redis): Record<string, number> {
  return Object.fromEntries(client.eventNames().map((event) => [String(event), client.listenerCount(event)]));
}

/** Returns the names of the client's own methods and of the methods of its class. */
function commandsOf(client: Redis): string[] {
  const names = [client, Redis.prototype].flatMap((each) => Object.getOwnPropertyNames(each));
  return names.filter((name) => typeof client[name as keyof Redis] === 'function').sort();
}

const options: readonly (RedisOptions & { name: string })[] = [
  { name: 'key prefix', keyPrefix: 'app:' },
  { name: 'numbers as strings', stringNumbers: true },
  { name: 'automatic pipelines', enableAutoPipelining: true },
  { name: 'another database', db: 5 },
  { name: 'late connection', lazyConnect: true },
  { name: 'late connection, no offline queue', lazyConnect: true, enableOfflineQueue: false },
  { name: 'no offline queue', enableOfflineQueue: false },
  { name: 'few retries', maxRetriesPerRequest: 0, autoResendUnfulfilledCommands: false },
  { name: 'a time-out of its own', commandTimeout: 10_000 },
  {
    name: 'all of it',
    keyPrefix: 'a{b}:',
    stringNumbers: true,
    enableAutoPipelining: true,
    db: 3,
    showFriendlyErrorStack: true,
  },
];

describe('a client that was passed in', () => {
  it.each(options)('works with its options: $name', async ({ name, ...rest }) => {
    const { server } = redis;
    const clients = [clientOf(server.url, { ...rest }), clientOf(server.url, { ...rest })];
    const warn = jest.fn();
    const [one, other] = await Promise.all(clients.map((each) => serviceOn(each, { warn, ttl: 60_000 })));
    await expect(one!.once(name, () => 1, { remember: '1d' })).resolves.toMatchObject({ ran: true });
    await expect(other!.once(name, () => 1, { remember: '1d' })).resolves.toMatchObject({ ran: false });
    const lock = await one!.acquire('k', { mode: 'shared', permits: 1 });
    const listed = [];
    for await (const { key: found } of other!.list()) listed.push(found);
    expect(listed).toEqual(['k']);
    const key = `${rest.keyPrefix ?? ''}{nestlock:k}:shared`;
    const probe = clientOf(server.url, { db: rest.db ?? 0 });
    expect(Number(await probe.exists(key))).toBe(1);
    const waiting = other!.acquire('k');
    await until('the claim', async () => (await probe.zcard(key.replace('shared', 'queue'))) === 1);
    await until('a claim with a channel', async () => {
      return (await probe.hvals(key.replace('shared', 'claims'))).some((claim) => claim.includes('nestlock:wake:'));
    });
    await lock.release();
    const took = await timed(async () => {
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
    });
    expect(took).toBeLessThan(15_000); // without a notification, the waiter would retry after 20 s (ttl / 3)
    await one!.run('free', async () => {
      if (clients[0]!.status === 'wait') await clients[0]!.connect();
      expect(Number(await clients[0]!.exists('{nestlock:free}'))).toBe(1);
    });
    expect(warn).not.toHaveBeenCalled();
  });

  it('is neither closed nor changed, even by an outage', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const client = clientOf(proxy.url, { retryStrategy: () => 50 });
    await client.ping();
    const listeners = listenersOf(client);
    const commands = commandsOf(client);

    const [locks, other] = [
      await serviceOn({ client, commandTimeout: '4s' }),
      await serviceOn(server.url, { ttl: 60_000 }),
    ];
    await locks.run('k', async () => {
      await other.acquire('k', { waitTimeout: 100 }).catch(() => undefined);
    });
    const held = await other.acquire('k');
    const waiting = locks.acquire('k');
    waiting.catch(() => undefined);
    await queued(server, 'k');
    proxy.cut();
    await expect(locks.tryAcquire('free')).rejects.toThrow(LockUnavailableError);
    await expect(waiting).rejects.toThrow(LockUnavailableError);
    await proxy.restore();
    await until('locks again', () => locks.run('free', () => true));
    await held.release();
    await locks.close();

    expect(await client.ping()).toBe('PONG');
    expect(listenersOf(client)).toEqual(listeners);
    expect(commandsOf(client)).toEqual(commands);
    await other.close();
    await until('the end of all other connections', async () => (await connectionsTo(server)).length === 1);
  });

  it('is left alone by a reply that arrives after the shutdown', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const client = clientOf(proxy.url);
    const [locks, other] = [await serviceOn(client, { ttl: 8_000 }), await serviceOn(server.url, { ttl: 60_000 })];
    const held = await other.acquire('busy');
    await client.ping();
    const listeners = listenersOf(client);
    // Send a first batch now: it needs replies about the server's topology, and the proxy is about to hold back all replies.
    await Promise.all([locks.inspect('a'), locks.inspect('b')]);
    proxy.hold('replies');
    const tries = [locks.tryAcquire('busy'), locks.tryAcquire('free')].map((attempt) => attempt.catch(() => undefined));
    await until('the try', () => server.command('exists', '{nestlock:free}'));
    await locks.close();
    await proxy.restore();
    const [busy, free] = await Promise.all(tries);
    expect(busy ?? null).toBeNull();
    await free?.release();
    await held.release();
    await other.close();
    expect(Object.values(listenersOf(client)).reduce((a, b) => a + b)).toBeLessThanOrEqual(
      Object.values(listeners).reduce((a, b) => a + b),
    );
    await until('the end of all other connections', async () => (await connectionsTo(server)).length === 1);
  });

  it('is joined by one connection for locks, and by another one while somebody waits', async () => {
    const { server } = redis;
    const client = clientOf(server.url);
    const locks = await serviceOn(client, { ttl: SHORT }); // without a notification, the waiter retries every ttl / 3
    await server.command('set', '{nestlock:k}', 'another', 'PX', 60_000);
    expect(await locks.tryAcquire('k')).toBeNull();
    expect(await connectionsTo(server)).toHaveLength(2);
    const waiting = locks.acquire('k');
    await until('another connection', async () => (await connectionsTo(server)).length === 3);
    await server.command('del', '{nestlock:k}');
    await (await waiting).release();
  });

  it.each<[string, (client: Redis) => unknown]>([
    ['closed', (client) => client.quit()],
    ['in another database', (client) => client.select(7)],
    ['in a transaction', (client) => client.multi({ pipeline: false })],
    ['a subscriber', (client) => client.subscribe('news')],
    ['waiting for work', (client) => void client.blpop('work', 60).catch(() => undefined)],
  ])('may be %s without an effect on locks', async (_, change) => {
    const { server } = redis;
    const client = clientOf(server.url);
    const [locks, other] = [await serviceOn(client), await serviceOn(server.url)];
    await locks.run('k', async () => {
      await change(client);
      expect(await other.tryAcquire('k')).toBeNull();
      await locks.run('during', async () => expect(await other.tryAcquire('during')).toBeNull());
    });
    await other.run('k', async () => expect(await locks.tryAcquire('k')).toBeNull());
  });

  it('does not pass on the user of an auth() call', async () => {
    const { server } = redis;
    await server.command('acl', 'setuser', 'reader', 'on', '>secret', '~*', '+get');
    const client = clientOf(server.url);
    await client.ping();
    await client.auth('reader', 'secret');

    const locks = await serviceOn(client);
    const stored = await locks.run('k', () => server.command('exists', '{nestlock:k}'));

    expect(stored).toBe(1);
    await expect(client.set('k', 1)).rejects.toThrow('NOPERM');
  });

  it('may be a wrapper with only the members of RedisClient', async () => {
    const { server } = redis;
    const client = clientOf(server.url);
    const names = ['evalsha', 'eval', 'info', 'publish', 'pipeline', 'duplicate', 'on', 'removeListener'] as const;
    const methods = names.map((name) => [name, (client[name] as () => unknown).bind(client)]);
    const wrapper = { status: 'ready', ...Object.fromEntries(methods) } as RedisClient;

    const locks = await serviceOn({ client: wrapper });
    const stored = await locks.run('k', () => server.command('exists', '{nestlock:k}'));

    expect(stored).toBe(1);
  });

  it('may get another password', async () => {
    const { server } = redis;
    await server.command('acl', 'setuser', 'app', 'on', '>old', '~*', '&*', '+@all');
    const client = clientOf(server.url, { username: 'app', password: 'old' });
    const locks = await serviceOn(client);
    await server.command('acl', 'setuser', 'app', 'resetpass', '>new');
    client.options.password = 'new';
    await server.command('client', 'kill', 'user', 'app');
    await locks.run('k', () => undefined);
  });
});

describe('SELECT before the first lock', () => {
  /** Wraps a client in a Proxy, as telemetry libraries do. Methods stay bound to the original client. */
  const wrapped = (url: string): Redis =>
    new Proxy(new Redis(url), {
      get(client, name) {
        const value: unknown = Reflect.get(client, name);
        return typeof value === 'function' ? (value.bind(client) as unknown) : value;
      },
    });

  it.each<[string, (url: string) => Redis]>([
    ['ioredis 6', (url) => new Redis(url)],
    ['ioredis 5', (url) => new Redis5(url) as unknown as Redis],
    ['iovalkey', (url) => new Valkey(url) as unknown as Redis],
    ['a Proxy', wrapped],
    ['a database in the URL', (url) => new Redis(`${url}/5`)],
    ['a late connection', (url) => new Redis(url, { lazyConnect: true })],
  ])('puts the locks into that database, even after a reconnection: %s', async (_, create) => {
    const { server } = redis;
    const client = create(server.url);
    const probe = clientOf(server.url, { db: 3 });
    const copies: Redis[] = [];
    onCopy(client, (copy) => copies.push(copy));
    try {
      const selected = client.select(3);
      const locks = await serviceOn({ client });
      await selected;
      await locks.run('k', async () => expect(await probe.exists('{nestlock:k}')).toBe(1));
      copies[0]!.disconnect(true);
      await locks.run('again', async () => expect(await probe.exists('{nestlock:again}')).toBe(1));
    } finally {
      client.disconnect();
    }
  });

  it('applies to the connection of the locks, even if the client has lost its own', async () => {
    const proxy = await proxyOf(redis.server);
    const client = clientOf(proxy.url, { retryStrategy: () => 10 });
    await client.select(3);
    const tries: string[] = [];
    client.on('connecting', () => tries.push('connecting'));
    proxy.cut();
    await until('an attempt to reconnect', () => tries.length > 0);
    const copy = createClient(resolveRedisOptions(client)) as Redis;
    expect(copy.options.db).toBe(3);
    copy.disconnect();
  });
});
