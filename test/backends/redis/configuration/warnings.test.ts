import { createClient } from 'redis';
import { redisBackend } from 'nestlock/redis';
import { LockLostError, LockService, LockUnavailableError } from 'nestlock';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { until, untilRenewed } from '../../../support/servers/until';
import { bootWith } from './rejected-configurations';

let primary: RedisServer;
let replicas: RedisServer[];

beforeAll(async () => {
  primary = await startRedis();
  const conf = [`replicaof ${primary.host} ${primary.port}`];
  replicas = await Promise.all([startRedis({ conf }), startRedis({ conf })]);
  await primary.command('set', 'news', 1);
  await until('two replicas that have the news, and have said so', async () => {
    const info = (await primary.command('info', 'replication')) as string;
    const written = Number(/^master_repl_offset:(\d+)/m.exec(info)![1]);
    const said = [...info.matchAll(/state=online,offset=(\d+)/g)];
    return said.length === 2 && said.every(([, offset]) => Number(offset) >= written);
  });
  await primary.command('del', 'news');
  await primary.command('config', 'set', 'min-replicas-to-write', 1);
});
afterEach(() => primary.command('config', 'set', 'maxmemory-policy', 'noeviction'));
afterAll(() => Promise.all([primary, ...replicas].map((each) => each?.stop())));

describe('maxmemory-policy', () => {
  const LRU =
    'calls with "once" fail with LockUnavailableError. So do all new locks if it has few other keys to evict. ' +
    'A cache that turns over within seconds can still give a lock a second holder.';
  const OTHERS = 'all new locks fail with LockUnavailableError.';

  test.each([
    ['allkeys-lru', LRU],
    ['volatile-lru', LRU],
    ['allkeys-random', OTHERS],
    ['volatile-ttl', OTHERS],
  ])('%s: the boot warns', async (policy, effect) => {
    await primary.command('config', 'set', 'maxmemory-policy', policy);
    expect(await bootWith(primary.url)).toEqual([
      `Redis may evict locks when its memory is full: "maxmemory-policy" is ${policy}. ` +
        `While it evicts keys, ${effect} If this server holds a cache, ` +
        'first move the cache to another server, and delete only its keys: FLUSHDB would delete the locks too. ' +
        'Then set the policy to noeviction. A full server then refuses all writes, including locks.',
    ]);
  });

  test('noeviction: the boot does not warn', async () => {
    expect(await bootWith(primary.url)).toEqual([]);
  });
});

test('a primary that goes on without its replicas: the boot warns, with the line to set and its price', async () => {
  await primary.command('config', 'set', 'min-replicas-to-write', 0);
  const warnings = await bootWith(primary.url);
  await primary.command('config', 'set', 'min-replicas-to-write', 1);
  expect(warnings).toEqual([expect.stringMatching(/"min-replicas-to-write 1".*refuses all writes while fewer/)]);
});

test('a server without the TLS of the URL: the error says so, whichever timeout is over first', async () => {
  const url = primary.url.replace('redis:', 'rediss:');
  const locks = new LockService({ backend: redisBackend({ url, options: { connectTimeout: 200 } }) });
  await expect(locks.acquire('k')).rejects.toThrow(/write "redis:\/\/" instead of "rediss:\/\/"/);
  await locks.close();
});

describe.each(['ioredis', 'node-redis'])('required replicas, with %s', (driver) => {
  const services: LockService[] = [];
  const serviceWith = (atLeast: number, timeout = 4_000): LockService => {
    const { url } = primary;
    const way = driver === 'ioredis' ? { url } : { client: createClient({ url }) };
    const backend = redisBackend({ ...way, commandTimeout: '10s', replicas: { atLeast, timeout } });
    const service = new LockService({ backend, ttl: '9s', waitTimeout: '25s', shutdownTimeout: 0, warn: () => {} });
    services.push(service);
    return service;
  };

  afterEach(async () => {
    for (const replica of replicas) replica.resume();
    await Promise.all(services.splice(0).map((service) => service.close()));
    await until('nothing left', async () => {
      const keys = (await primary.command('keys', '*')) as string[];
      return keys.every((key) => key.endsWith(':fence'));
    });
  });

  test('as many as there are: locks are granted, waited for and renewed, without a warning', async () => {
    expect(await bootWith({ url: primary.url, replicas: { atLeast: 2 } })).toEqual([]);
    const [a, b] = [serviceWith(2), serviceWith(2)];
    const first = await a.acquire('k');
    const waiting = b.acquire('k');
    await untilRenewed(first);
    await first.release();
    const second = await waiting;
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
    await second.release();
  });

  test('as many as there are: claims of the same moment wait for them once', async () => {
    const service = serviceWith(2);
    await service.open();
    const waits = async (): Promise<number> =>
      Number(/cmdstat_wait:calls=(\d+)/.exec((await primary.command('info', 'commandstats')) as string)?.[1] ?? 0);
    const before = await waits();
    const locks = await Promise.all(Array.from({ length: 120 }, (_, i) => service.acquire(`k${i}`)));
    expect((await waits()) - before).toBe(1);
    await Promise.all(locks.map((lock) => lock.release()));
  });

  test('more than there are: the boot warns, and locks are unavailable', async () => {
    const [warning, ...others] = await bootWith({ url: primary.url, replicas: { atLeast: 3, timeout: 300 } });
    expect(others).toEqual([]);
    expect(warning).toMatch(/^Expected at least 3 connected replicas, got 2: .* Restore or add replicas/);
    const promise = serviceWith(3, 300).acquire('k');
    await expect(promise).rejects.toThrow(LockUnavailableError);
    await expect(promise).rejects.toThrow('replicas confirmed the lock within 300 ms');
    // The failed attempt leaves no lock behind, so other callers need not wait for its ttl.
    const lock = await serviceWith(2).acquire('k', { waitTimeout: 8_000 });
    await lock.release();
  });

  test('one of which stops: the holder loses its lock, and a waiter gets LockUnavailableError', async () => {
    const [a, b] = [serviceWith(2), serviceWith(2)];
    const held = await a.acquire('k');
    const waiting = b.acquire('k').catch((error: unknown) => error);
    await until('one who waits', async () => (await primary.command('zcard', '{nestlock:k}:queue')) === 1);
    replicas[0]!.pause();
    await until('a lock that is known to be lost', () => held.signal.aborted);
    expect(held.signal.reason).toBeInstanceOf(LockLostError);
    await held.release();
    const outcome = await waiting;
    expect(outcome).toBeInstanceOf(LockUnavailableError);
    expect((outcome as Error).message).toContain('Only 1 of 2 replicas confirmed the lock');
  });
});
