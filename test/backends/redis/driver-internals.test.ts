import { connect, type Socket } from 'node:net';
import { Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { createClient as createClient5 } from 'redis5';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import { createClient as createOwnClient } from '../../../lib/backends/redis/connection/connect';
import { copyOf } from '../../../lib/backends/redis/connection/node-redis/clients';
import { resolveRedisOptions } from '../../../lib/backends/redis/connection/options';
import { LockConfigError } from '../../../lib/core/errors';
import { clientOf, serviceOn, useRedis } from './support';

const redis = useRedis();

/** Simulates a driver version that has renamed an internal property. */
const lacking = <T extends object>(name: string, client: T): T =>
  Object.defineProperty(client, name, { value: undefined });

describe('a driver whose internals have changed fails the boot instead of storing locks elsewhere', () => {
  const address = (): { host: string; port: number } => ({ host: redis.server.host, port: redis.server.port });
  const sentinel = () => createSentinel({ name: 'main', sentinelRootNodes: [address()], keyPrefix: 'app:' });
  const cluster = () => createCluster({ rootNodes: [{ socket: address() }], keyPrefix: 'app:' });

  it.each<[string, () => NonNullable<RedisBackendOptions['client']>, RegExp]>([
    ['_keyPrefix', () => lacking('_keyPrefix', createClient({ socket: address(), keyPrefix: 'app:' })), /"keyPrefix"/],
    ['_keyPrefix of a Cluster', () => lacking('_keyPrefix', cluster()), /"keyPrefix"/],
    ['_keyPrefix of Sentinel', () => lacking('_keyPrefix', sentinel()), /"keyPrefix"/],
    ['_options', () => lacking('_options', cluster()), /the Cluster options from this version of node-redis/],
    ['_self', () => lacking('_self', sentinel()), /the Sentinel options from this version of node-redis/],
    ['_execute', () => lacking('_execute', sentinel()), /the Sentinel options from this version of node-redis/],
  ])('node-redis: %s', async (_, create, message) => {
    const boot = serviceOn({ client: create() });
    await expect(boot).rejects.toThrow(LockConfigError);
    await expect(boot).rejects.toThrow(message);
  });

  it('ioredis: condition', async () => {
    const client = clientOf(redis.server.url);
    await client.select(3);
    const changed = new Proxy(client, {
      get: (target, name) => (name === 'condition' ? undefined : (Reflect.get(target, name) as unknown)),
    });
    await expect(serviceOn(changed)).rejects.toThrow(/the selected database from this version of ioredis/);
  });
});

describe("a copy of the application's client", () => {
  it('keeps options that nestlock does not know, and recovers when a custom Connector fails', async () => {
    let attempts = 0;
    class Tunnel {
      #socket: Socket | undefined;
      constructor(private readonly options: { tunnel: { host: string; port: number } }) {}
      connect = (): Promise<Socket> =>
        attempts++ === 0
          ? Promise.reject(new Error('no tunnel'))
          : Promise.resolve((this.#socket = connect(this.options.tunnel)));
      check = (): boolean => true;
      disconnect = (): void => void this.#socket?.destroy();
    }
    const { host, port } = redis.server;
    const client = new Redis({ Connector: Tunnel, tunnel: { host, port }, lazyConnect: true } as object);
    const locks = await serviceOn(client);
    await locks.run('k', async () => expect(await redis.server.command('exists', '{nestlock:k}')).toBe(1));
  });

  it("drops the options for the application's own commands", () => {
    const own = {
      commandTimeout: 1,
      socketTimeout: 1,
      readOnly: true,
      enableOfflineQueue: false,
      enableAutoPipelining: true,
      autoResendUnfulfilledCommands: false,
      maxRetriesPerRequest: 1,
      stringNumbers: true,
      monitor: true,
      maintNotifications: 'enabled',
    } as const;
    const copy = createOwnClient(
      resolveRedisOptions(new Redis(redis.server.url, { ...own, lazyConnect: true })),
    ) as Redis;
    expect(Object.entries(own).filter(([name, value]) => Reflect.get(copy.options, name) === value)).toEqual([]);
  });

  it('has no key prefix if that version of node-redis ignores the option', async () => {
    const { host, port } = redis.server;
    const locks = await serviceOn({ client: createClient5({ socket: { host, port }, keyPrefix: 'app:' } as object) });
    await locks.run('k', async () => expect(await redis.server.command('exists', '{nestlock:k}')).toBe(1));
  });

  it('keeps options of node-redis that nestlock does not know', () => {
    const client = createClient({ url: redis.server.url, futureOption: 1, pingInterval: 5 } as object);
    expect(copyOf(client).options).toMatchObject({
      futureOption: 1,
      pingInterval: undefined,
    });
  });
});
