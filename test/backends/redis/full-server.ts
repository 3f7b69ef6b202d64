// Fills a Redis server until it evicts keys.
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../../lib/core/lock-service';
import type { RedisServer } from '../../support/servers/redis';

export const FULL = /Redis is full, and may have evicted/;

/** Adds 100 kB that never expire, such as jobs. */
const ADD_JOBS = "for i = 1, 100 do redis.call('RPUSH', KEYS[1], string.rep('x', 1000)) end";

/** Adds 200 kB of cached pages. */
const ADD_PAGES = `for i = 1, 200 do
  redis.call('SET', 'page:' .. ARGV[1] .. ':' .. i, string.rep('x', 900), 'EX', 3600)
end`;

export async function limit(policy: string, server: RedisServer): Promise<void> {
  await server.command('config', 'set', 'maxmemory', '8mb');
  await server.command('config', 'set', 'maxmemory-policy', policy);
  await server.command('config', 'resetstat');
}

/** Waits until the last finding of a server with this limit is too old. The memory could not fill up any sooner. */
const findingAges = (): Promise<void> => sleep(100);

/** Fills the server until it has evicted all keys with an expiry. Then makes room for a few locks. */
export async function fillWithJobs(server: RedisServer, list = 'jobs'): Promise<void> {
  const isRefused = (error: unknown): boolean => String(error).includes('OOM');
  let isFull = false;
  while (!isFull) isFull = await server.command('eval', ADD_JOBS, 1, list).then(() => false, isRefused);
  await server.command('ltrim', list, 400, -1);
  await findingAges();
}

export async function fillWithPages(server: RedisServer): Promise<void> {
  const hasEvicted = async (): Promise<boolean> => !/^evicted_keys:0/m.test(String(await server.command('info')));
  for (let i = 0; !(await hasEvicted()); i++) await server.command('eval', ADD_PAGES, 0, i);
  await findingAges();
}

export const deliver = (locks: LockService, key = 'invoice') => locks.once(key, () => undefined, { remember: '1h' });
