import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { type Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import { createClient as createOwnClient } from '../../../lib/backends/redis/connection/connect';
import { resolveRedisOptions } from '../../../lib/backends/redis/connection/options';
import { LockService } from '../../../lib/core/lock-service';
import { HOST } from '../../support/servers/ports';
import { until } from '../../support/servers/until';

const ignore = (): void => undefined;

/** Starts a server that accepts connections and never replies. Calls `onConnection` for each connection. */
async function silentHost(onConnection: () => void): Promise<{ port: number; close(): void }> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on('error', ignore));
    onConnection();
  });
  await once(server.listen(0, HOST), 'listening');
  const close = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { port: (server.address() as AddressInfo).port, close };
}

const tls = {};
const lazyConnect = true;

const createOwn = (options: RedisBackendOptions): Redis => createOwnClient(resolveRedisOptions(options)) as Redis;

/** Backend options per setup. Servers are reached over TLS, so that connecting hangs: plain TCP is connected once it is accepted. */
const ways: Record<string, (host: string, port: number) => RedisBackendOptions> = {
  'a server': (host, port) => ({ url: `rediss://${host}:${port}` }),
  'a server, by a client of ioredis': (host, port) => ({ client: new Redis({ host, port, tls, lazyConnect }) }),
  'a server, by a client of node-redis': (host, port) => ({
    client: createClient({ socket: { host, port, tls: true } }),
  }),
  'a sentinel': (host, port) => ({ sentinels: [{ host, port }] }),
  'a sentinel, by a client of ioredis': (host, port) => ({
    client: new Redis({ sentinels: [{ host, port }], name: 'mymaster', lazyConnect }),
  }),
  'a sentinel, by a client of node-redis': (host, port) => ({
    client: createSentinel({ name: 'mymaster', sentinelRootNodes: [{ host, port }] }),
  }),
  'a Cluster, by a client of node-redis': (host, port) => ({
    client: createCluster({ rootNodes: [{ socket: { host, port, tls: true } }] }),
  }),
};

it.concurrent.each(Object.entries(ways))('is tried again after commandTimeout: %s', async (_, target) => {
  const times: number[] = [];
  const { port, close } = await silentHost(() => times.push(performance.now()));
  const backend = redisBackend({ ...target(HOST, port), commandTimeout: '1s' });
  const locks = new LockService({ backend, warn: ignore });
  try {
    await locks.open();
    // A retry within 4 s proves that `commandTimeout` applied: the default connect timeout is 5 s in node-redis and 10 s in ioredis.
    await until('two tries in 4 s', () => times.some((time, i) => i > 0 && time - times[i - 1]! < 4_000));
  } finally {
    await locks.close();
    close();
  }
});

it('gets more time after some tries, since it may only be slow', async () => {
  const { port, close } = await silentHost(ignore);
  const client = createOwn({ url: `rediss://${HOST}:${port}`, commandTimeout: '1s' });
  client.on('error', ignore);
  client.connect().catch(ignore);
  await until('more patience', () => client.options.connectTimeout! > 1_000);
  client.disconnect();
  close();
});

it('gets the time that the application sets', () => {
  const address = { host: HOST, port: 1 };
  const connectTimeout = 7_000;
  for (const [options, expected] of [
    [{}, 3_000],
    [{ connectTimeout }, connectTimeout],
  ] as const) {
    const common = { commandTimeout: '3s', options } as const;
    expect(createOwn({ ...common, url: 'redis://cache' }).options.connectTimeout).toBe(expected);
    expect(createOwn({ ...common, sentinels: [address] }).options.connectTimeout).toBe(expected);
    const cluster = createOwn({
      ...common,
      cluster: [address],
      options: { redisOptions: options },
    }) as unknown as Cluster;
    expect(cluster.options.redisOptions?.connectTimeout).toBe(expected);
  }
});
