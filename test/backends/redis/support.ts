import { Redis, type RedisOptions as ClientOptions } from 'ioredis';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import type { Claim } from '../../../lib/core/backend';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import { keysIn } from './conformance/harness';
import { Worker } from '../../support/processes/worker';
import type { RedisCluster } from '../../support/servers/cluster';
import { startProxy, subscribers, type Target, type TcpProxy } from '../../support/servers/proxy';
import { type RedisOptions, type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';

export { keysIn };

/** The ttl of locks that must expire during a test, in ms. All other locks outlast the test, however busy the machine is. */
export const SHORT = 6_000;

const DEFAULTS = { ttl: 60_000, waitTimeout: '20s', maxLocalHandoffs: 0 } as const;

type Init = Partial<LockServiceInit>;

/** Matches the connections that carry lock operations, that is, all except subscribers. */
export const others = (connection: { readonly sent: string }): boolean => !subscribers(connection);

/** Cleanup functions that run after each test. */
const toClose: (() => Promise<void>)[] = [];

let holders = 0;

/** Creates a claim (a request for a lock) as the core does. By default it is exclusive, has a ttl of 60 s, and waits for the lock. */
export function claimOf(details: Partial<Claim> = {}): Claim {
  const holder = `holder-${holders++}`;
  const { signal } = new AbortController();
  const rest = { mode: 'exclusive', permits: 1, ttl: 60_000, fences: 1, wait: true } as const;
  return { key: 'k', holder, ...rest, signal, contended: () => undefined, ...details };
}

/** Starts a real server for a test file. After each test, expects that no connections and no lock keys remain. */
export function useRedis(options: RedisOptions = {}): { readonly server: RedisServer } {
  let server: RedisServer;
  beforeAll(async () => {
    server = await startRedis(options);
  });
  afterEach(async () => {
    for (const close of toClose.splice(0).reverse()) await close();
    await until('connections that are closed', async () => (await connectionsTo(server)).length === 0);
    await until('keys that are gone', async () => (await keysIn(server)).length === 0, 20_000).catch(async (error) => {
      const keys = await keysIn(server);
      await server.command('flushall');
      throw new Error(`${(error as Error).message}: ${keys.join(' ')}`);
    });
  });
  afterAll(() => server?.stop());
  return {
    get server() {
      return server;
    },
  };
}

/** Creates and opens a service with a Redis backend. The service is closed after the test. */
export async function serviceOn(backend: string | RedisBackendOptions | Redis, init: Init = {}): Promise<LockService> {
  const options =
    typeof backend === 'string' ? { url: backend } : backend instanceof Redis ? { client: backend } : backend;
  const service = new LockService({
    backend: redisBackend({ commandTimeout: '10s', ...options }),
    ...DEFAULTS,
    warn: () => {},
    ...init,
  });
  toClose.push(() => service.close());
  await service.open();
  return service;
}

export async function proxyOf(server: RedisServer): Promise<TcpProxy> {
  const proxy = await startProxy(server);
  toClose.push(() => proxy.close());
  return proxy;
}

/** Starts a proxy for each Cluster node. Returns the proxies, and backend options that connect through them. */
export async function proxiesOf({
  nodes,
}: RedisCluster): Promise<{ proxies: TcpProxy[]; options: RedisBackendOptions }> {
  const proxies = await Promise.all(nodes.map((node) => proxyOf(node)));
  const cluster = proxies.map(({ host, port }) => ({ host, port }));
  const natMap = Object.fromEntries(nodes.map(({ host, port }, i) => [`${host}:${port}`, cluster[i]]));
  return { proxies, options: { cluster, options: { natMap } } };
}

/** Makes the server a replica, and waits until it has the data of its primary. */
export async function follow(server: RedisServer, primary: Target): Promise<void> {
  await server.command('replicaof', primary.host, primary.port);
  await until('a replica', async () => `${await server.command('info', 'replication')}`.includes('link_status:up'));
}

/** Starts a child process with its own lock service. */
export async function workerOn(backend: string | RedisBackendOptions, init: Init = {}): Promise<Worker> {
  const options = typeof backend === 'string' ? { url: backend } : backend;
  const worker = await Worker.start(['redis', options], { ...DEFAULTS, ...init });
  toClose.push(async () => {
    await worker.close();
    expect(worker.uncaught).toEqual([]);
  });
  return worker;
}

/** Creates an ioredis client as an application would. The client is disconnected after the test. */
export function clientOf(url: string, options: ClientOptions = {}): Redis {
  const client = new Redis(url, options);
  client.on('error', () => undefined);
  toClose.push(async () => {
    if (client.status !== 'end') client.disconnect(); // a second disconnect() would keep the process alive for a while
  });
  return client;
}

/** Calls `listener` with each duplicate of the client. The backend uses a duplicate as its connection for locks. */
export function onCopy(client: Redis, listener: (copy: Redis) => void): void {
  const duplicate = client.duplicate.bind(client);
  client.duplicate = (options) => {
    const copy = duplicate(options);
    listener(copy);
    return copy;
  };
}

/** Resolves when exactly `count` claims are in the lock's queue. */
export async function queued(server: RedisServer, key: string, count = 1): Promise<void> {
  await until(`${count} in the queue of ${key}`, async () => {
    return (await server.command('zcard', `{nestlock:${key}}:queue`)) === count;
  });
}

/** Resolves when exactly `count` waiting claims have a channel on which they would be notified of a grant. */
export async function untilNotifiable(server: RedisServer, key: string, count = 1): Promise<void> {
  await until('claims with a channel', async () => {
    const claims = (await server.command('hvals', `{nestlock:${key}}:claims`)) as string[];
    return claims.filter((claim) => claim.includes('nestlock:wake:')).length === count;
  });
}

/** Makes the only waiter look as if it had just sent its claim. Only such a waiter is notified of a final grant, not of a trial. */
export async function markWaiterAlive(server: RedisServer, key: string): Promise<void> {
  const claims = `{nestlock:${key}}:claims`;
  const [id, claim] = (await server.command('eval', "return redis.call('HGETALL', KEYS[1])", 1, claims)) as string[];
  await server.command('hset', claims, id!, claim!.replace(/\b\d{13}\b/, String(Date.now())));
}

/** Returns how long the action takes, in ms. */
export async function timed(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}

/** Lists the client connections, except for the one that sends this query. */
export async function connectionsTo(server: RedisServer): Promise<string[]> {
  const lines: string[] = [];
  for (const type of ['normal', 'pubsub']) {
    lines.push(...((await server.command('client', 'list', 'type', type)) as string).split('\n'));
  }
  // Recognize the connection that runs this CLIENT LIST by its non-zero `argv-mem`.
  return lines.filter((line) => line !== '' && !/ argv-mem=[1-9].* cmd=client\b/.test(line));
}
