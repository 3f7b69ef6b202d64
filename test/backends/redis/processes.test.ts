import type { Redis } from 'ioredis';
import { ConnectionProbe } from '../../../lib/backends/redis/connection/probe';
import { until } from '../../support/servers/until';
import { clientOf, onCopy, queued, serviceOn, SHORT, timed, untilNotifiable, useRedis, workerOn } from './support';

const redis = useRedis();

describe('a process that is killed', () => {
  it('is skipped while it waits, even by tryAcquire', async () => {
    const { server } = redis;
    const waiters = [await workerOn(server.url), await workerOn(server.url)];
    const [one, other] = [await serviceOn(server.url), await serviceOn(server.url)];
    const lock = await one.acquire('k', { ttl: 60_000 });
    for (const [i, waiter] of waiters.entries()) {
      void waiter.ask('acquire', 'k', { ttl: 60_000 });
      await queued(server, 'k', i + 1);
    }
    const third = other.acquire('k', { ttl: 60_000 });
    await queued(server, 'k', 3);
    for (const waiter of waiters) await waiter.kill();
    const took = await timed(async () => {
      await lock.release();
      await (await third).release();
    });
    expect(took).toBeLessThan(20_000); // the dead waiters' claims expire only after a minute
    await queued(server, 'k', 2);
    // The dead waiters are still in the queue, so tryAcquire must skip them.
    const again = await until('a try that succeeds', () => one.tryAcquire('k'), 20_000);
    await again.release();
    await server.command('del', '{nestlock:k}:queue', '{nestlock:k}:claims');
  });

  it('leaves its lock to tryAcquire, even if all waiters have died with it', async () => {
    const { server } = redis;
    const start = () => workerOn(server.url, { ttl: SHORT });
    const workers = [await start(), await start(), await start()];
    const locks = await serviceOn(server.url);
    await workers[0]!.ask('acquire', 'k', {});
    for (const worker of workers.slice(1)) void worker.ask('acquire', 'k', {});
    await queued(server, 'k', 2);
    for (const worker of workers) await worker.kill();
    const took = await timed(async () => {
      await (await until('a try that succeeds', () => locks.tryAcquire('k'))).release();
    });
    expect(took).toBeLessThan(SHORT + 6_000);
  });
});

describe('a process that is stopped', () => {
  it('is skipped while it waits, and gets its lock when it goes on', async () => {
    const { server } = redis;
    const [holder, next, stopped] = [
      await serviceOn(server.url, { ttl: 60_000 }),
      await serviceOn(server.url, { ttl: 60_000 }),
      await workerOn(server.url, { ttl: 60_000, waitTimeout: '60s' }),
    ];
    const lock = await holder.acquire('k');
    const late = stopped.ask('acquire', 'k', {});
    await queued(server, 'k', 1);
    const behind = next.acquire('k');
    await queued(server, 'k', 2);
    stopped.signal('SIGSTOP');
    // Wait until the stopped waiter has been silent for over 1 s, after which the Lua script treats it as possibly dead.
    await new Promise((resolve) => setTimeout(resolve, 1_200));
    const took = await timed(async () => {
      await lock.release();
      await (await behind).release();
    });
    expect(took).toBeLessThan(15_000); // far less than the stopped waiter's ttl of 60 s
    stopped.signal('SIGCONT');
    await late;
    expect(await stopped.ask('find', 'k')).toMatchObject({ held: true });
    await stopped.ask('release', 'k');
  });
});

it('an event loop that was blocked beyond commandTimeout does not make Redis unavailable', async () => {
  const { server } = redis;
  const locks = await serviceOn({ url: server.url, commandTimeout: 1_500 }, { ttl: 20_000 });
  const waiting = locks.acquire('k');
  await new Promise(setImmediate);
  const end = performance.now() + 3_000;
  while (performance.now() < end);
  await (await waiting).release();
});

describe('an event loop that is blocked while a reply is on its way', () => {
  const TIMEOUT = 2_000;

  /** Blocks the event loop once, right after the client has sent this command. */
  function blockAfter(client: Redis, command: 'info' | 'publish'): void {
    const send = client[command].bind(client) as (...args: unknown[]) => Promise<never>;
    let hasBlocked = false;
    client[command] = (...args: unknown[]) => {
      if (!hasBlocked) process.nextTick(block);
      hasBlocked = true;
      return send(...args);
    };
  }

  function block(): void {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * TIMEOUT);
  }

  it('causes no warning at boot', async () => {
    const client = clientOf(redis.server.url);
    onCopy(client, (copy) => blockAfter(copy, 'info'));
    const warn = jest.fn();
    await serviceOn({ client, commandTimeout: TIMEOUT }, { warn });
    expect(warn).not.toHaveBeenCalled();
  });

  it('does not make a subscription count as deaf', async () => {
    const { server } = redis;
    const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
    const client = clientOf(server.url);
    let copy!: Redis;
    onCopy(client, (made) => (copy = made));
    const [holder, waiter] = [
      await serviceOn(server.url, { ttl: 60_000 }),
      await serviceOn({ client, commandTimeout: TIMEOUT }, { ttl: 60_000 }),
    ];
    const lock = await holder.acquire('k');
    blockAfter(copy, 'publish');
    const waiting = waiter.acquire('k');
    await untilNotifiable(server, 'k');
    await lock.release();
    await (await waiting).release();
    expect(emitWarning).not.toHaveBeenCalled();
    emitWarning.mockRestore();
  });

  it('does not make a connection count as dead', async () => {
    const client = clientOf(redis.server.url);
    const connection = await client.client('ID');
    blockAfter(client, 'info');
    new ConnectionProbe(client, TIMEOUT).check();
    await new Promise(setImmediate); // the event loop is blocked here
    await new Promise((resolve) => setTimeout(resolve, TIMEOUT));
    expect(await client.client('ID')).toBe(connection);
  });
});
