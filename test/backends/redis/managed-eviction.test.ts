// A full server that refuses INFO in scripts and hides `maxmemory`, as Redis Cloud does. A proxy imitates it.
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import { startProxy, type TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { deliver, fillWithJobs, fillWithPages, FULL, limit } from './full-server';
import { others, serviceOn, useRedis } from './support';

const proxies: TcpProxy[] = [];
afterAll(() => Promise.all(proxies.map((proxy) => proxy.close())));
afterEach(() => redis.server.command('flushall')); // before `useRedis` looks for leftovers

const redis = useRedis();

const CLIENTS: Readonly<Record<string, (url: string) => RedisBackendOptions>> = {
  ioredis: (url) => ({ url }),
  'node-redis': (url) => ({ client: createClient({ url }) }),
};

const PLAIN_INFO = /\*1\r\n\$4\r\ninfo\r\n/i;

/** Replaces a text by another of the same length, which keeps the protocol's lengths right. */
function replaced(data: Buffer, text: string, replacement: string): Buffer {
  return Buffer.from(data.toString('latin1').replaceAll(text, replacement), 'latin1');
}

/** Starts a proxy that hides these fields of INFO, and resolves with it. */
async function managed(hiddenFields = ['maxmemory'], onRequest?: (request: Buffer) => void): Promise<TcpProxy> {
  const rewrite = (request: Buffer): Buffer => {
    onRequest?.(request);
    return replaced(request, "call('INFO'", "call('SAVE'"); // scripts may not call SAVE
  };
  const rewriteReply = (reply: Buffer): Buffer =>
    hiddenFields.reduce((data, name) => replaced(data, `\n${name}:`, `\n${name.toUpperCase()}:`), reply);

  const proxy = await startProxy(redis.server, { rewrite, rewriteReply });
  proxies.push(proxy);
  return proxy;
}

describe.each(Object.entries(CLIENTS))('with %s', (_, target) => {
  test('the first lock request is refused if the server has evicted keys since the startup', async () => {
    const { server } = redis;
    await limit('volatile-lru', server);
    const holder = await serviceOn(server.url, { ttl: '10m' });
    const other = await serviceOn(target((await managed()).url));
    await using _lock = await holder.acquire('k');

    await fillWithJobs(server);

    await expect(other.tryAcquire('k')).rejects.toThrow(FULL);
  });

  test('a later lock request is refused too, until the data is deleted', async () => {
    const { server } = redis;
    await limit('volatile-ttl', server);
    const locks = await serviceOn(target((await managed()).url));
    await locks.run('k', () => undefined);

    await fillWithPages(server);
    await sleep(1_000); // until the last finding is too old
    await expect(locks.tryAcquire('k')).rejects.toThrow(FULL);

    await server.command('flushall');
    await until('a lock', () => locks.run('k', () => true));
  });

  test('a full cache grants locks, but refuses "once" without a record', async () => {
    const { server } = redis;
    await limit('volatile-lru', server);
    const locks = await serviceOn(target((await managed()).url));
    expect(await deliver(locks)).toMatchObject({ ran: true });

    await fillWithPages(server);
    await server.command('del', '{nestlock:invoice}::done');
    await sleep(1_000); // until the last finding is too old

    await expect(deliver(locks)).rejects.toThrow(FULL);
    await expect(locks.run('k', () => 1)).resolves.toBe(1);

    await server.command('config', 'set', 'maxmemory', '64mb', 'maxmemory-policy', 'noeviction');
    await until('a delivery', () => deliver(locks));
  });
});

test('a server that also hides its policy grants no lock while it evicts keys', async () => {
  await limit('volatile-lru', redis.server);
  const locks = await serviceOn((await managed(['maxmemory', 'maxmemory_policy'])).url);

  await fillWithPages(redis.server);

  await expect(locks.tryAcquire('k')).rejects.toThrow(FULL);
});

test('evictions from before the startup refuse nothing', async () => {
  const { server } = redis;
  await limit('volatile-lru', server);
  await fillWithPages(server);
  await server.command('flushall');

  const locks = await serviceOn((await managed()).url);

  expect(await deliver(locks)).toMatchObject({ ran: true });
});

test('the check continues after a lost connection has interrupted its first plain INFO', async () => {
  await limit('volatile-ttl', redis.server);
  let requests = 0;
  const proxy: TcpProxy = await managed(['maxmemory'], (request) => {
    if (!PLAIN_INFO.test(request.toString())) return;
    requests++;
    if (requests === 2) proxy.cut(others); // the first is the startup check
  });
  const locks = await serviceOn(proxy.url);
  await locks.run('k', () => undefined);

  await fillWithPages(redis.server);
  await sleep(1_000); // until the last finding is too old

  await expect(locks.tryAcquire('k')).rejects.toThrow(FULL);
});

test('locks work if a proxy also disconnects when it receives plain INFO', async () => {
  let requests = 0;
  const proxy: TcpProxy = await managed([], (request) => {
    if (!PLAIN_INFO.test(request.toString())) return;
    requests++;
    proxy.cut(others);
  });
  const locks = await serviceOn({ client: createClient({ url: proxy.url }), notifications: false });

  for (const key of ['a', 'b', 'c']) await expect(locks.run(key, () => 1)).resolves.toBe(1);

  expect(requests).toBe(2); // the startup check, and one attempt
});
