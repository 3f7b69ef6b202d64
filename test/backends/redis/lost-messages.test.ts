import { setTimeout as sleep } from 'node:timers/promises';
import { LockUnavailableError } from '../../../lib/core/errors';
import { expectDeadlinesFromRequests } from '../../support/faults/slow-replies';
import { subscribers } from '../../support/servers/proxy';
import type { RedisServer } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { clientOf, others, proxyOf, queued, serviceOn, SHORT, timed, untilNotifiable, useRedis } from './support';

const redis = useRedis();

/** Waits until `count` wake-up channels have a subscriber, and the server can notify the waiter for "k" through its channel. */
async function listening(server: RedisServer, count = 1): Promise<void> {
  await until(`${count} subscriptions`, async () => {
    return ((await server.command('pubsub', 'channels', 'nestlock:wake:*')) as string[]).length === count;
  });
  await untilNotifiable(server, 'k');
}

it('the deadline of a lock counts from the request, however slow the answer is', async () => {
  const proxy = await proxyOf(redis.server);
  await expectDeadlinesFromRequests(await serviceOn(proxy.url), proxy);
});

describe('when requests or replies are lost', () => {
  it('a release that is sent again does not take its own effect for a loss', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const warn = jest.fn();
    const locks = await serviceOn(proxy.url, { warn });
    const running = locks.run('k', () => (proxy.drop('replies'), 'done'));
    await until('a reply that is lost', () => proxy.dropped > 0);
    proxy.cut(() => true);
    await proxy.restore();
    await expect(running).resolves.toBe('done');
    expect(warn).not.toHaveBeenCalledWith(expect.stringContaining('was lost while held'));
  });

  it('a lock whose reply comes after its caller was refused is free soon', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [proxied, next] = [
      await serviceOn({ url: proxy.url, commandTimeout: '1s' }, { ttl: '1h' }),
      await serviceOn(server.url),
    ];
    await proxied.run('before', () => undefined);
    proxy.hold('replies');
    await expect(proxied.acquire('k')).rejects.toThrow(LockUnavailableError);
    expect(await server.command('exists', '{nestlock:k}')).toBe(1);
    await proxy.restore();
    const lock = await next.acquire('k', { waitTimeout: '20s' });
    await lock.release();
  });

  it('a lock whose release was lost is free soon', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const warn = jest.fn();
    const [proxied, next] = [
      await serviceOn({ url: proxy.url, commandTimeout: '1s' }, { ttl: '1h', warn }),
      await serviceOn(server.url),
    ];
    const lock = await proxied.acquire('k');
    proxy.cut();
    await until('the loss of the connection', () => proxy.connections === 0);
    await lock.release();
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('could not be released'));
    await proxy.restore();
    await (await next.acquire('k', { waitTimeout: '20s' })).release();
  });

  it('a waiter that gives up before it could ask again leaves no claim in the queue', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const client = clientOf(proxy.url, { retryStrategy: () => 500 });
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(client, { ttl: '1h' })];
    const lock = await holder.acquire('k');
    const leaving = new AbortController();
    const waiting = waiter.acquire('k', { signal: leaving.signal });
    waiting.catch(() => undefined);
    await listening(server);
    proxy.cut(others);
    await until('the loss of the connection', () => client.status === 'reconnecting');
    // Cut the subscriber's connection too. Losing that connection makes the waiter resend its claim after reconnecting.
    proxy.cut();
    leaving.abort();
    await expect(waiting).rejects.toBe(leaving.signal.reason);
    await proxy.restore();
    await queued(server, 'k', 0);
    await lock.release();
    await holder.run('k', () => undefined, { waitTimeout: '20s' });
  });
});

describe('when notifications are lost', () => {
  it('a waiter whose connection for notifications is cut gets the lock promptly', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(proxy.url, { ttl: '60s' })];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    await listening(server);
    proxy.drop('requests', subscribers); // prevents a new subscription
    proxy.cut(subscribers);
    await until('the end of the subscription', async () => {
      return ((await server.command('pubsub', 'channels', 'nestlock:wake:*')) as string[]).length === 0;
    });
    await lock.release();
    const took = await timed(async () => (await waiting).release());
    expect(took).toBeLessThan(12_000); // the periodic retry would come only after 20 s (ttl / 3)
    await proxy.restore();
  });

  it('a silent connection for notifications is replaced', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(proxy.url, { ttl: '60s' })];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    await listening(server);
    proxy.silence(subscribers);
    const [channel] = (await server.command('pubsub', 'channels', 'nestlock:wake:*')) as string[];
    await until('a subscription besides the dead one', async () => {
      return ((await server.command('pubsub', 'numsub', channel!)) as [string, number])[1] === 2;
    });
    await lock.release();
    const took = await timed(async () => (await waiting).release());
    expect(took).toBeLessThan(12_000);
    await proxy.restore();
  });

  it('a connection for notifications that has gone silent while nobody waited is not relied on', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [
      await serviceOn(server.url, { ttl: '60s' }),
      // The long `commandTimeout` keeps the waiter from detecting the silent connection early.
      await serviceOn({ url: proxy.url, commandTimeout: '30s' }, { ttl: '60s' }),
    ];
    let lock = await holder.acquire('k');
    let waiting = waiter.acquire('k');
    await listening(server);
    await lock.release();
    await (await waiting).release();
    await sleep(6_000); // longer than the 5 s between two checks of the subscription
    proxy.silence(subscribers);

    lock = await holder.acquire('k');
    waiting = waiter.acquire('k');
    await queued(server, 'k');
    await lock.release();
    const took = await timed(async () => (await waiting).release());
    expect(took).toBeLessThan(12_000);
    await proxy.restore();
  });

  it('a connection for notifications that goes silent while it is made is replaced', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(proxy.url, { ttl: '60s' })];
    const lock = await holder.acquire('k');
    proxy.silence(() => false, 1);
    const waiting = waiter.acquire('k');
    await listening(server);
    await lock.release();
    await (await waiting).release();
  });

  it('a waiter that misses its notification finds its grant by itself', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(proxy.url, { ttl: SHORT })];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    await listening(server);
    proxy.dropNext('replies', subscribers);
    await lock.release();
    expect(proxy.dropped).toBeLessThanOrEqual(1);
    const took = await timed(async () => (await waiting).release());
    expect(proxy.dropped).toBe(1);
    expect(took).toBeLessThan(SHORT + 6_000);
  });

  it('a notification that arrives before the reply to the claim is not lost', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, waiter] = [await serviceOn(server.url, { ttl: '60s' }), await serviceOn(proxy.url, { ttl: '60s' })];
    const [lock, busy] = [await holder.acquire('k'), await holder.acquire('busy')];
    const otherWaiter = waiter.acquire('busy'); // keeps the subscription open
    await untilNotifiable(server, 'busy');
    proxy.hold('replies', others);
    const waiting = waiter.acquire('k');
    await queued(server, 'k');
    const [id] = (await server.command('zrange', '{nestlock:k}:queue', '0', '-1')) as string[];
    await lock.release();
    await until('the grant', async () => (await server.command('get', '{nestlock:k}')) === id);
    await sleep(300); // lets the notification arrive
    await proxy.restore();
    const took = await timed(async () => (await waiting).release());
    expect(took).toBeLessThan(12_000); // without the notification, the waiter would retry after 20 s (ttl / 3)
    await busy.release();
    await (await otherWaiter).release();
  });

  it('waiters of a process that gets no notifications any more are still served in order', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const [holder, deaf] = [
      await serviceOn(server.url, { ttl: '60s' }),
      await serviceOn({ url: proxy.url, commandTimeout: '1s' }),
    ];
    let lock = await holder.acquire('k');
    const served: number[] = [];
    const waiting = [1, 2, 3].map((i) => deaf.run('k', () => served.push(i)));
    await listening(server);
    proxy.drop('replies', subscribers);
    await lock.release();
    await Promise.all(waiting);
    expect(served).toEqual([1, 2, 3]);

    lock = await holder.acquire('k');
    const later = deaf.run('k', () => served.push(4));
    await queued(server, 'k');
    await lock.release();
    await later;
    expect(served).toEqual([1, 2, 3, 4]);
  });

  it('no requests pile up in the client while only its connection for notifications works', async () => {
    const { server } = redis;
    const proxy = await proxyOf(server);
    const client = clientOf(proxy.url);
    const duplicate = jest.spyOn(client, 'duplicate');
    const [holder, waiter] = [
      await serviceOn(server.url, { ttl: '60s' }),
      // The ttl is short because the disconnected waiter cannot withdraw its claim, which stays in the queue until it expires.
      await serviceOn({ client, commandTimeout: '1s' }, { ttl: SHORT }),
    ];
    const lock = await holder.acquire('k');
    const waiting = waiter.acquire('k');
    waiting.catch(() => undefined);
    await listening(server);
    const own = duplicate.mock.results[0]!.value as typeof client;
    own.options.retryStrategy = () => 60_000;
    proxy.cut(others);
    await until('the loss of the connection', () => own.status === 'reconnecting');
    // Make the subscriber reconnect. Verifying the new subscription would need the connection for locks, which is still down.
    proxy.cut(subscribers);
    await expect(waiting).rejects.toThrow(LockUnavailableError);
    const { offlineQueue } = own as unknown as { offlineQueue: { length: number } };
    expect(offlineQueue.length).toBe(0);
    await lock.release();
  });
});
