import { Redis } from 'ioredis';
import { redisBackend } from '../../../lib/backends/redis';
import { keysOf } from '../../../lib/backends/redis/keys';
import type { LockBackend } from '../../../lib/core/backend';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { claimOf, follow } from './support';

let server: RedisServer;

beforeAll(async () => {
  server = await startRedis();
});
afterEach(() => server.command('flushall'));
afterAll(() => server.stop());

async function opened<T extends LockBackend>(backend: T, use: (backend: T) => Promise<void>): Promise<void> {
  await backend.open!();
  try {
    await use(backend);
  } finally {
    await backend.close!();
  }
}

/** Queues `count` waiters of a dead process: their subscription is still open, but they never resend their claims. */
async function deadWaiters(count: number): Promise<Redis> {
  const [, , queue, claims] = keysOf('k');
  const [seconds] = (await server.command('time')) as [string];
  const asked = (Number(seconds) - 5) * 1_000;
  const listener = new Redis(server.url);
  await listener.subscribe('nestlock:wake:dead');
  for (let i = 0; i < count; i++) {
    await server.command('zadd', queue!, i + 1, `dead-${i}`);
    await server.command('hset', claims!, `dead-${i}`, `x 0 60000 1 ${asked} 0 1 nestlock:wake:dead`);
  }
  return listener;
}

it('each dead waiter in the queue costs the next one a short trial, not a third of the ttl', async () => {
  await opened(redisBackend({ url: server.url, commandTimeout: '10s' }), async (backend) => {
    const held = (await backend.acquire(claimOf()))!;
    const listener = await deadWaiters(2);
    const waiting = backend.acquire(claimOf());
    await until('a waiter with a channel', async () =>
      String(await server.command('hvals', keysOf('k')[3]!)).match(/1 nestlock:wake:(?!dead)/),
    );
    const began = performance.now();
    await held.release({ ok: true });
    const granted = (await waiting)!;
    expect(performance.now() - began).toBeLessThan(15_000); // the periodic retry would come only after 20 s (ttl / 3)
    await granted.release({ ok: true });
    listener.disconnect();
  });
});

it('a waiter that listens on a replica by mistake still gets a valid grant', async () => {
  const replica = await startRedis();
  await follow(replica, server);
  const client = new Redis(server.url);
  client.duplicate = (options) => {
    const own = new Redis(server.url, options!);
    own.duplicate = (options) => new Redis(replica.url, options!); // the subscriber connects to the replica
    return own;
  };
  await opened(redisBackend({ client, commandTimeout: '10s' }), async (misled) => {
    await opened(redisBackend({ url: server.url, commandTimeout: '10s' }), async (backend) => {
      const held = (await backend.acquire(claimOf()))!;
      const claim = claimOf();
      const waiting = misled.acquire(claim);
      const hasChannel = async (): Promise<boolean> =>
        String(await server.command('hvals', keysOf('k')[3]!)).includes('nestlock:wake');
      // Give the waiter 1 s to add its wake-up channel to its claim. Ideally it never does, so the timeout is ignored.
      await until('a waiter that believes to be told', hasChannel, 1_000).catch(() => undefined);
      await held.release({ ok: true });
      const grant = (await waiting)!;
      expect(await server.command('get', keysOf('k')[0]!)).toBe(claim.holder);
      await grant.release({ ok: true });
    });
  });
  client.disconnect();
  await replica.stop();
});

it('a backend that was closed before it was open can be used again', async () => {
  const backend = redisBackend({ url: server.url, commandTimeout: '10s' });
  const first = backend.acquire(claimOf({ key: 'first' })).catch(() => undefined);
  await backend.close!();
  await first;
  const grant = (await backend.acquire(claimOf({ key: 'second' })))!;
  await expect(grant.release({ ok: true })).resolves.toBe('released');
  await backend.close!();
});

it('a waiter does not poll while a foreign key without expiry holds the lock', async () => {
  await opened(redisBackend({ url: server.url, commandTimeout: '10s' }), async (backend) => {
    await server.command('set', keysOf('k')[0]!, 'an operator');
    const controller = new AbortController();
    const waiting = backend.acquire(claimOf({ signal: controller.signal })).catch((error: unknown) => error);
    await until('a waiter with a channel', async () =>
      String(await server.command('hvals', keysOf('k')[3]!)).includes('nestlock:wake'),
    );
    await server.command('config', 'resetstat');
    await new Promise((resolve) => setTimeout(resolve, 500));
    const stats = (await server.command('info', 'commandstats')) as string;
    expect(stats).not.toMatch(/cmdstat_evalsha/);
    controller.abort(new Error('enough'));
    await waiting;
  });
});
