import type { EventEmitter } from 'node:events';
import { BasicClientSideCache, createClient, defineScript, RESP_TYPES } from 'redis';
import { createClient as createClient5 } from 'redis5';
import type { NodeRedisClient } from '../../../lib/backends/redis';
import { LockUnavailableError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { connectionsTo, proxyOf, queued, serviceOn, timed, untilNotifiable, useRedis } from './support';

const redis = useRedis({ conf: ['user app on >secret ~* &* +@all'] });

/** Returns the number of listeners for each event. */
function listenersOf(client: EventEmitter): Record<string, number> {
  return Object.fromEntries(client.eventNames().map((event) => [String(event), client.listenerCount(event)]));
}

const script = defineScript({ SCRIPT: 'return 1', parseCommand: () => undefined, transformReply: () => 1 });
const credentials = (): Promise<object> => Promise.resolve({ username: 'app', password: 'secret' });

interface Options {
  readonly title: string;
  readonly database?: number;
  readonly keyPrefix?: string;
  readonly socket?: object;
  readonly [others: string]: unknown;
}

const options: readonly Options[] = [
  { title: 'RESP2, and no offline queue', RESP: 2, disableOfflineQueue: true },
  { title: 'a short queue, and a cache', commandsQueueMaxLength: 1, clientSideCache: new BasicClientSideCache() },
  { title: 'no second connection', socket: { reconnectStrategy: false, socketTimeout: 50 } },
  { title: 'buffers', commandOptions: { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer }, timeout: 1 } },
  { title: 'pings, a name and scripts', pingInterval: 10, name: 'app', scripts: { script } },
  { title: 'another database', database: 5 },
  { title: 'a key prefix', keyPrefix: 'app:' },
  { title: 'credentials', credentialsProvider: { type: 'async-credentials-provider', credentials } },
];

describe('a client of node-redis that was passed in', () => {
  it.each(options)('works with its options: $title', async ({ title: _, ...rest }) => {
    const { host, port, url } = redis.server;
    const client = createClient({ ...rest, socket: { ...rest.socket, host, port } });
    const warn = jest.fn();
    const [one, other] = await Promise.all([1, 2].map(() => serviceOn({ client }, { warn, ttl: 60_000 })));
    const probe = await createClient({ url, database: rest.database ?? 0 }).connect();
    const key = `${rest.keyPrefix ?? ''}{nestlock:k}`;
    const lock = await one!.acquire('k');
    expect(await probe.exists(key)).toBe(1);
    const listed = [];
    for await (const { key: found } of other!.list()) listed.push(found);
    expect(listed).toEqual(['k']);
    const waiting = other!.acquire('k');
    await until('a claim with a channel', async () =>
      (await probe.hVals(`${key}:claims`)).some((claim) => claim.includes('nestlock:wake:')),
    );
    await lock.release();
    const took = await timed(async () => (await waiting).release());
    expect(took).toBeLessThan(15_000); // without a notification, the waiter would retry after 20 s (ttl / 3)
    expect(warn).not.toHaveBeenCalled();
    probe.destroy();
  });

  it('keeps locks in the database of its options, whatever it has selected', async () => {
    const { server } = redis;
    const client = await createClient({ url: server.url, database: 5 }).connect();
    await client.select(3);
    const locks = await serviceOn({ client });
    await client.select(5);
    await locks.run('k', async () => expect(await client.exists('{nestlock:k}')).toBe(1));
    client.destroy();
  });

  it('is neither closed nor changed, and may be closed while a lock is held', async () => {
    const { server } = redis;
    const client = createClient({ url: server.url });
    const listeners = listenersOf(client);
    const locks = await serviceOn({ client }, { ttl: 60_000 });
    await client.connect();
    expect(await connectionsTo(server)).toHaveLength(2);
    const lock = await locks.acquire('k');
    const waiting = (await serviceOn({ client }, { ttl: 60_000 })).acquire('k');
    await untilNotifiable(server, 'k');
    expect(await connectionsTo(server)).toHaveLength(4); // the waiting service also has a connection for notifications
    expect(await client.ping()).toBe('PONG');
    expect(listenersOf(client)).toEqual(listeners);
    client.destroy();
    await lock.release();
    await (await waiting).release();
  });
});

describe.each<{ version: number; create: (options: { url: string }) => NodeRedisClient }>([
  { version: 6, create: createClient },
  { version: 5, create: createClient5 },
])('with node-redis $version', ({ create }) => {
  it('an outage rejects calls in time, and locks and notifications work again afterwards', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const locks = await serviceOn({ client: create({ url: proxy.url }), commandTimeout: '1s' }, { ttl: 60_000 });
    await locks.run('before', () => undefined);
    proxy.cut();
    await expect(locks.acquire('k')).rejects.toThrow(LockUnavailableError);
    await expect(locks.acquire('k')).rejects.toThrow(/did not answer within 1000 ms: connect ECONNREFUSED/);
    await proxy.restore();
    await until('locks again', () => locks.run('k', () => true));
    const held = await (await serviceOn(server.url)).acquire('k');
    const waiting = locks.acquire('k');
    await untilNotifiable(server, 'k');
    proxy.cut(() => true); // cuts all connections, but accepts new ones
    await queued(server, 'k');
    await untilNotifiable(server, 'k');
    await held.release();
    await (await waiting).release();
  });

  it('a silent connection is replaced', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ client: create({ url: proxy.url }), commandTimeout: '1s' });
    await locks.run('before', () => undefined);
    proxy.silence(undefined, 1); // also silences the next connection, during its handshake
    await until('locks again', () => locks.run('k', () => true));
  });

  it('when a primary becomes a replica, the connection to it is replaced', async () => {
    const { server } = redis;
    const locks = await serviceOn({ client: create({ url: server.url }), commandTimeout: '1s' });
    const [before] = (await connectionsTo(server)).map((line) => /^id=\d+ /.exec(line)![0]);
    await server.command('replicaof', '127.0.0.1', 1);
    try {
      await expect(locks.run('k', () => undefined)).rejects.toThrow(/This is a replica/);
    } finally {
      await server.command('replicaof', 'no', 'one');
    }
    await until('a lock', () => locks.run('k', () => true));
    expect((await connectionsTo(server)).join('\n')).not.toContain(before);
  });
});
