import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis as Redis5 } from 'ioredis5';
import { LockTimeoutError, LockUnavailableError } from '../../../lib/core/errors';
import type { LockService } from '../../../lib/core/lock-service';
import type { BackendSetup, Work } from '../../support/processes/process-exit.fixture';
import { spawnScript } from '../../support/processes/spawn';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { startReportingProxy } from './reporting-proxy';
import { follow, proxyOf, serviceOn, timed, useRedis } from './support';

const redis = useRedis();
const MEMBERS = '{nestlock:}:members';
const grace = 60_000;

beforeEach(() => redis.server.command('flushall'));

const serviceWithGrace = (url: string, own = grace): Promise<LockService> =>
  serviceOn({ url, grace: own, commandTimeout: '3s' }, { ttl: own });

const members = (): Promise<unknown> => redis.server.command('zcard', MEMBERS);

describe('a process that ends in good order is not waited for', () => {
  const ways: [string, () => BackendSetup, Work[]][] = [
    [
      'ioredis',
      () => ['redis', { url: redis.server.url, grace }],
      ['nothing', 'a call, and process.exit()', 'a call, and close()'],
    ],
    ['node-redis', () => ['node-redis', redis.server.url, { grace }], ['nothing', 'a call, and close()']],
  ];
  const cases = ways.flatMap(([driver, way, works]) => works.map((work) => [driver, work, way] as const));

  it.each(cases)('%s: %s', async (_, work, way) => {
    const stays = await serviceWithGrace(redis.server.url);
    const child = spawnScript(join(__dirname, '../../support/processes/process-exit.fixture.ts'), [
      JSON.stringify([way(), work]),
    ]);
    expect(await once(child, 'exit')).toEqual([0, null]);
    await until('one member', async () => (await members()) === 1, 5_000);
    await stays.run('k', () => undefined);
  });
});

it('one that leaves a lock behind is waited for only until replicas surely know the lock', async () => {
  const { server } = redis;
  const [job, other] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
  await job.run('nightly', () => undefined, { minHold: '50s' });
  await job.close();
  await until('one member', async () => (await members()) === 1);
  expect(await other.tryAcquire('nightly')).toBeNull();
  await other.free('nightly');
});

it('the longest "grace" of all processes counts', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [holder, other] = [await serviceWithGrace(proxy.url), await serviceWithGrace(server.url, 1_000)];
  await server.command('save');
  const lock = await holder.acquire('k');
  proxy.cut();
  await server.kill();
  await server.start();
  await expect(other.acquire('k', { waitTimeout: '8s' })).rejects.toThrow(LockUnavailableError);
  await proxy.restore();
  await other.run('free', () => undefined, { waitTimeout: '60s' });
  expect(await other.tryAcquire('k')).toBeNull();
  await lock.release();
});

it('ioredis 5 finds a server again that has hung', async () => {
  const { server } = redis;
  const client = new Redis5({ host: server.host, port: server.port, lazyConnect: true }) as never;
  const locks = await serviceOn({ client, grace, commandTimeout: '1s' }, { ttl: grace });
  server.pause();
  await expect(locks.run('k', () => undefined)).rejects.toThrow(LockUnavailableError);
  await sleep(2_000); // keeps the server paused until the client's next connection has also got no reply
  server.resume();
  await until('a lock', () => locks.run('k', () => true).catch(() => false));
});

it('a "grace" with a fraction protects as any other', async () => {
  const { server } = redis;
  const service = await serviceWithGrace(server.url, 12_345.678);
  await service.run('k', () => undefined);
  expect(await server.command('get', '{nestlock:}:wait')).toBe(String(12_346 + 2_000));
});

describe('a primary that needs replicas', () => {
  let replicas: RedisServer[];

  beforeAll(async () => {
    replicas = await Promise.all([startRedis(), startRedis()]);
    for (const replica of replicas) await follow(replica, redis.server);
    await redis.server.command('config', 'set', 'min-replicas-to-write', 1);
  });
  afterEach(() => replicas.forEach((replica) => replica.resume()));
  afterAll(async () => {
    await redis.server.command('config', 'set', 'min-replicas-to-write', 0);
    await Promise.all(replicas.map((replica) => replica.stop()));
  });

  it('gives no lock, and renews none, soon after they have fallen silent, long before it refuses writes', async () => {
    const { server } = redis;
    await server.command('config', 'set', 'min-replicas-max-lag', 1_000);
    const locks = await serviceWithGrace(server.url, 9_000);
    const lock = await locks.acquire('held');
    const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
    for (const replica of replicas) replica.pause();
    await until('a refusal', () => locks.tryRun('k', () => undefined).then(() => false, String), 60_000).then(
      (reason) => expect(reason).toMatch(/LockUnavailableError.*most of its replicas are silent/),
    );
    await lost;
    await expect(server.command('set', 'x', 1, 'px', 1)).resolves.toBe('OK');
    for (const replica of replicas) replica.resume();
    await locks.run('held', () => undefined);
  });

  it('has forgotten no waiter when they are back', async () => {
    const { server } = redis;
    const [holder, waiter] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k', { waitTimeout: '60s' });
    for (const replica of replicas) replica.pause();
    await until(
      'a refusal',
      () =>
        holder
          .tryRun('x', () => undefined)
          .then(
            () => false,
            () => true,
          ),
      60_000,
    );
    await lock.release();
    for (const replica of replicas) replica.resume();
    await holder.run('x', () => undefined, { waitTimeout: '60s' });
    expect(await timed(async () => (await waiting).release())).toBeLessThan(10_000); // the periodic retry takes 20 s (ttl / 3)
  });

  it('is no excuse when they are back: a waiter hears that another caller holds the lock', async () => {
    const { server } = redis;
    const [holder, waiter] = [await serviceWithGrace(server.url), await serviceWithGrace(server.url)];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k', { waitTimeout: '18s' }).catch((error: unknown) => error);
    for (const replica of replicas) replica.pause();
    await until('a refusal', () =>
      waiter
        .tryRun('x', () => undefined)
        .then(
          () => false,
          () => true,
        ),
    );
    for (const replica of replicas) replica.resume();
    expect(await waiting).toBeInstanceOf(LockTimeoutError);
    await lock.release();
  });

  it('gives locks to a new process while one of them hangs', async () => {
    replicas[0]!.pause();
    const locks = await serviceWithGrace(redis.server.url);
    const attempt = () => expect(locks.tryRun('k', () => 'done')).resolves.toEqual({ ran: true, result: 'done' });
    expect(await timed(attempt)).toBeLessThan(3_000);
  });
});

it.each([
  [
    'by its calls',
    async (locks: LockService) => {
      await expect(locks.tryAcquire('k')).rejects.toThrow(LockUnavailableError);
    },
  ],
  // Waits for two refused requests, because the second one proves that the process has handled the error reply to the first.
  ['by its heartbeats', (_: LockService, proxy: { refusals: number }) => until('a retry', () => proxy.refusals >= 2)],
])(
  'a proxy that reports an outage may lead to another server: a process that learns of it %s joins that first',
  async (_, learn) => {
    const [first, second] = [redis.server, await startRedis()];
    const proxy = await startReportingProxy(first);
    const [holder, other] = [await serviceWithGrace(first.url), await serviceWithGrace(proxy.url)];
    // The boot does not wait for a slow server, but a call does. Both processes must have joined before the registry is replicated.
    for (const locks of [holder, other]) await until('a lock', () => locks.run('warm', () => true));
    await follow(second, first);
    await second.command('replicaof', 'no', 'one');
    const lock = await holder.acquire('k');
    proxy.routeTo(undefined);
    await learn(other, proxy);
    proxy.routeTo(second);
    await expect(other.tryAcquire('k')).rejects.toThrow(LockUnavailableError);
    expect(await second.command('exists', '{nestlock:k}')).toBe(0);
    await lock.release();
    await other.close();
    proxy.close();
    await second.stop();
  },
);

it.each(['upstream failure', 'ERR failed to run script: too many open file descriptors'])(
  'an outage that a proxy reports as %p does not end the protection, although the next command works',
  async (refusal) => {
    const [first, second] = [redis.server, await startRedis()];
    const proxy = await startReportingProxy(first, refusal);
    const [holder, other] = [await serviceWithGrace(first.url), await serviceWithGrace(proxy.url)];
    for (const locks of [holder, other]) await until('a lock', () => locks.run('warm', () => true));
    await follow(second, first);
    await second.command('replicaof', 'no', 'one');
    const lock = await holder.acquire('k');
    let heartbeats = 0;
    proxy.onRefusal((request) => request.includes(MEMBERS) && ++heartbeats === 8 && proxy.routeTo(second));
    proxy.routeTo(undefined);
    await until('the end of the outage', () => heartbeats >= 8);
    await expect(other.tryAcquire('k')).rejects.toThrow(LockUnavailableError);
    expect(await second.command('exists', '{nestlock:k}')).toBe(0);
    expect(await second.command('zcard', MEMBERS)).toBe(1); // the process has joined
    await lock.release();
    await other.close();
    proxy.close();
    await second.stop();
  },
);
