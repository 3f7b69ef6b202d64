// Checks where locks are stored and whether they work, with preconfigured ioredis clients and with restricted ACL users.
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { LockService } from 'nestlock';
import { redisBackend, type RedisBackendOptions, type RedisClient } from 'nestlock/redis';
import { RIGHTS } from '../first-release-acl';
import { lockWith, outcome, LONG_TIMEOUT, type Questions } from '../program';

const url = process.env['REDIS_URL']!;
const admin = new Redis(url);
const user = (name: string): string => Object.assign(new URL(url), { username: name, password: 'secret' }).href;

/** Returns the database number and Redis key of the lock while it is held. */
async function placesOf(name: string, options: RedisBackendOptions): Promise<unknown> {
  const look = async (): Promise<string[]> => {
    const places: string[] = [];
    for (const db of [0, 3]) {
      const observer = new Redis(url, { db });
      for (const key of await observer.keys(`*{${name}:order:7}`)) places.push(`${db}/${key}`);
      observer.disconnect();
    }
    return places;
  };
  return lockWith(redisBackend({ ...options, ...LONG_TIMEOUT }), look, { prefix: `${name}:` });
}

async function connected(client = new Redis(url)): Promise<Redis> {
  await once(client, 'ready');
  return client;
}

/** Returns a client wrapper that exposes only the members of the type `RedisClient`. */
async function wrapper(): Promise<RedisClient> {
  const client = await connected();
  const names = ['evalsha', 'eval', 'info', 'publish', 'pipeline', 'duplicate', 'on', 'removeListener'] as const;
  const methods = names.map((name) => [name, (client[name] as () => unknown).bind(client)]);
  return { status: 'ready', ...Object.fromEntries(methods) } as RedisClient;
}

async function withFewRights(): Promise<unknown> {
  await admin.call('ACL', 'SETUSER', 'few', ...RIGHTS);
  const warnings: string[] = [];
  const make = (): LockService =>
    new LockService({
      backend: redisBackend({ url: user('few'), ...LONG_TIMEOUT }),
      warn: (text) => warnings.push(text),
    });
  const [a, b] = [make(), make()];
  await Promise.all([a.open(), b.open()]);
  const lock = await a.acquire('exclusive');
  const waiting = outcome(() => b.run('exclusive', () => 'waited', { waitTimeout: '20s' }));
  await lock.release();
  const shared = await a.acquire('shared', { mode: 'shared' });
  const permitted = await outcome(() => b.run('shared', () => 'permitted', { permits: 2 }));
  await shared.release();
  return [await waiting, permitted, warnings.length];
}

export const questions: Questions = {
  'a new client': () => placesOf('new', { client: new Redis(url) }),
  'with db': () => placesOf('db', { client: new Redis(url, { db: 3 }) }),
  'on which select() was called': async () => {
    const client = await connected();
    await client.select(3);
    return placesOf('select', { client: client });
  },
  'with keyPrefix': () => placesOf('prefix', { client: new Redis(url, { keyPrefix: 'app:' }) }),
  'with lazyConnect': () => placesOf('lazy', { client: new Redis(url, { lazyConnect: true }) }),
  'without an offline queue': async () =>
    placesOf('online', { client: await connected(new Redis(url, { enableOfflineQueue: false })) }),
  'on which auth() was called': async () => {
    await admin.call('ACL', 'SETUSER', 'late', 'on', '>secret', '~*', '&*', '+@all');
    const client = await connected();
    await client.auth('late', 'secret');
    return placesOf('auth', { client: client });
  },
  'a URL with a database': () => placesOf('url', { url: `${url}/3` }),
  'a wrapper': async () => placesOf('wrapper', { client: await wrapper() }),
  'a Proxy': async () => {
    const get = (client: Redis, name: string): unknown => {
      const value: unknown = Reflect.get(client, name);
      return typeof value === 'function' ? (value as () => unknown).bind(client) : value;
    };
    return placesOf('proxy', { client: new Proxy(await connected(), { get }) });
  },
  'a user with few rights': withFewRights,
};
