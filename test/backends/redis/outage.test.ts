import { LockLostError, LockUnavailableError } from '../../../lib/core/errors';
import { until, untilRenewed } from '../../support/servers/until';
import { clientOf, proxyOf, queued, serviceOn, SHORT, timed, useRedis, workerOn } from './support';

const redis = useRedis();

describe('an outage of Redis', () => {
  /** How a service reaches Redis: through the backend's own client, or through a passed-in client. */
  const ways = [
    { client: 'ours', offlineQueue: true },
    { client: 'ours', offlineQueue: false },
    { client: 'passed in', offlineQueue: true },
    { client: 'passed in', offlineQueue: false },
  ];

  it.each(ways)(
    'rejects calls in time, and locks work again afterwards: client $client, offline queue $offlineQueue',
    async (way) => {
      const proxy = await proxyOf(redis.server);
      const options = { enableOfflineQueue: way.offlineQueue, retryStrategy: () => 50 };
      const passed = way.client === 'ours' ? undefined : clientOf(proxy.url, options);
      const locks = await serviceOn({
        ...(passed ? { client: passed } : { url: proxy.url, options }),
        commandTimeout: '1s',
      });
      await locks.run('before', () => undefined);
      const writes: unknown[] = [];
      passed?.on('error', (error) => writes.push(error));

      proxy.cut();
      for (let i = 0; i < 2; i++) {
        const took = await timed(async () => {
          const calls = [locks.acquire('k'), locks.tryAcquire('k'), locks.acquire('k', { waitTimeout: 0 })];
          for (const call of calls) call.catch(() => undefined);
          for (const call of calls) await expect(call).rejects.toThrow(LockUnavailableError);
        });
        expect(took).toBeGreaterThan(700);
        expect(took).toBeLessThan(10_000);
      }
      if (passed) expect((passed as unknown as { offlineQueue: { length: number } }).offlineQueue.length).toBe(0);

      await proxy.restore();
      await until('locks again', () => locks.run('k', () => true));
    },
  );

  it('is told apart from a held lock within commandTimeout', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout: '2s' });
    proxy.cut();
    const took = await timed(() => expect(locks.tryAcquire('k')).rejects.toThrow(LockUnavailableError));
    expect(took).toBeGreaterThan(1_700);
    expect(took).toBeLessThan(6_000);
  });

  it('that is short only delays calls', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout: '20s' });
    proxy.cut();
    await until('the loss of the connection', () => proxy.connections === 0);
    const asking = [locks.acquire('a'), locks.acquire('b', { mode: 'shared' })];
    await proxy.restore();
    const took = await timed(async () => {
      for (const lock of await Promise.all(asking)) await lock.release();
    });
    expect(took).toBeLessThan(10_000);
  });

  it('is the cause of LockLostError if it ends a lock', async () => {
    const proxy = await proxyOf(redis.server);
    const locks = await serviceOn({ url: proxy.url, commandTimeout: '300ms' }, { ttl: 6_000 });
    const lock = await until('a lock', () => locks.acquire('k')); // retries, since a busy machine can exceed the 300 ms timeout
    proxy.cut();
    await until('the loss', () => lock.signal.aborted);
    expect(lock.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'expired' });
    const { cause } = lock.signal.reason as LockLostError;
    expect(cause).toBeInstanceOf(LockUnavailableError);
    expect((cause as Error).message).toContain('ECONNREFUSED');
    await proxy.restore();
  });

  it('rejects waiters, whose claims then leave the queue', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [
      await serviceOn(server.url, { ttl: 60_000 }),
      await serviceOn({ url: proxy.url, commandTimeout: '1s' }),
    ];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    waiting.catch(() => undefined);
    await queued(server, 'k');
    proxy.cut();
    await expect(waiting).rejects.toThrow(LockUnavailableError);
    await proxy.restore();
    await queued(server, 'k', 0);
    await lock.release();
  });
});

describe('a pause or delay of Redis', () => {
  it('that is shorter than the ttl keeps locks held, and leaves no locks of refused callers', async () => {
    const { server } = redis;
    const [one, other] = [
      await serviceOn(server.url, { ttl: 15_000 }),
      await serviceOn({ url: server.url, commandTimeout: '1s' }, { ttl: 60_000 }),
    ];
    const lock = await one.acquire('held');
    server.pause();
    await expect(other.acquire('k')).rejects.toThrow(LockUnavailableError);
    await expect(other.tryAcquire('k')).rejects.toThrow(/did not answer within 1000 ms/);
    server.resume();
    await (await one.acquire('k', { waitTimeout: '20s' })).release();
    await untilRenewed(lock);
    await lock.release();
  });

  it('does not make a lock seem to last longer than it does', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const locks = await serviceOn(proxy.url, { ttl: 20_000 });
    proxy.delay(200);
    const lock = await locks.acquire('k');
    const left = (await server.command('pttl', '{nestlock:k}')) as number;
    expect(lock.remainingTime()).toBeLessThanOrEqual(left);
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it('while the application starts causes a warning, even if the client was connected before', async () => {
    const { server } = redis;
    const client = clientOf(server.url);
    await client.ping();
    server.pause();
    const warn = jest.fn();
    try {
      await serviceOn({ client, commandTimeout: '1s' }, { warn });
      expect(warn).toHaveBeenCalledWith(expect.stringContaining('not available yet'));
    } finally {
      server.resume();
    }
  });
});

it('after FLUSHALL, holders learn their loss, waiters get their locks, and tokens increase', async () => {
  const { server } = redis;
  const backend = { url: server.url, commandTimeout: '20s' };
  const [one, other] = [await serviceOn(backend, { ttl: SHORT }), await serviceOn(backend)];
  const worker = await workerOn(backend, { ttl: SHORT });
  const locks = [await one.acquire('a'), await one.acquire('b', { mode: 'shared' })];
  const elsewhere = await worker.ask('acquire', 'c', {});
  const waiting = ['a', 'b', 'c'].map((key) => other.acquire(key));
  await queued(server, 'c');
  await server.command('flushall');
  const next = await Promise.all(waiting);
  for (const lock of locks) {
    await until('the news', () => lock.signal.aborted);
    expect(lock.held).toBe(false);
    expect(lock.signal.reason).toBeInstanceOf(LockLostError);
  }
  await until('the news', async () => (await worker.ask('find', 'c')).aborted);
  const tokens = [...locks.map((lock) => lock.fencingToken), BigInt(elsewhere)];
  next.forEach((lock, i) => expect(lock.fencingToken).toBeGreaterThan(tokens[i]!));
  for (const lock of next) await lock.release();
});
