import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import { until, untilRenewed } from '../../support/servers/until';
import { proxyOf, queued, serviceOn, SHORT, timed, untilNotifiable, useRedis } from './support';

const HOUR = 3_600_000;
const redis = useRedis({ movableClock: true });
afterEach(() => redis.server.setClock(0));

it.each(['exclusive', 'shared'] as const)('a token that is ahead of the clock is kept until then: %s', async (mode) => {
  const { server } = redis;
  const locks = await serviceOn(server.url);
  await server.command('set', '{nestlock:ahead}:fence', (Date.now() + 5 * HOUR) * 1_000, 'EX', 3_600);
  await locks.run('ahead', () => undefined, { mode });
  expect(await server.command('pttl', '{nestlock:ahead}:fence')).toBeGreaterThan(5 * HOUR);
});

describe.each([
  ['forward', HOUR],
  ['back', -HOUR],
])('when the clock of the server is set %s by an hour', (_, jump) => {
  it('tokens increase, and waiters get the lock', async () => {
    const { server } = redis;
    const [one, other, shared] = [
      await serviceOn(server.url, { ttl: SHORT }),
      await serviceOn(server.url, { ttl: SHORT }),
      await serviceOn(server.url, { ttl: SHORT }),
    ];
    const lock = await one.acquire('k');
    const tokens = [lock.fencingToken];
    const note = ({ fencingToken }: Lock): number => tokens.push(fencingToken);
    const waiting = [other.run('k', note)];
    await queued(server, 'k', 1);
    waiting.push(shared.run('k', note, { mode: 'shared' }));
    await queued(server, 'k', 2);
    server.setClock(jump);
    const took = await timed(async () => {
      if (jump < 0) await lock.release();
      await Promise.all(waiting);
      if (jump > 0) await until('the news', () => lock.signal.aborted);
    });
    expect(took).toBeLessThan(SHORT + 15_000);
    server.setClock(0);
    await one.run('k', note);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => (a < b ? -1 : 1)));
    expect(tokens).toHaveLength(4);
  });

  it.each(['exclusive', 'shared'] as const)('a held lock stays held or ends in LockLostError: %s', async (mode) => {
    const { server } = redis;
    const ttl = 15_000;
    const locks = await serviceOn(server.url, { ttl });
    const lock = await locks.acquire('k', { mode });
    server.setClock(jump);
    if (jump > 0) {
      await until('the news', () => lock.signal.aborted);
      expect(lock.signal.reason).toMatchObject({ name: 'LockLostError', reason: 'stolen' });
    } else {
      await untilRenewed(lock);
      // A renewal never shortens a lease, so the lease keeps the time that the clock jump has added.
      const left = await server.command('pttl', mode === 'exclusive' ? '{nestlock:k}' : '{nestlock:k}:shared');
      expect(left).toBeGreaterThan(mode === 'exclusive' ? HOUR / 2 : 0);
    }
    await lock.release();
    await locks.run('k', () => undefined);
  });
});

it('a grant right after the clock was set forward does not seem to last longer than it does', async () => {
  const { server } = redis;
  const ttl = 20_000;
  const [holder, waiter] = [await serviceOn(server.url, { ttl }), await serviceOn(server.url, { ttl })];
  await waiter.run('other', () => undefined);
  const lock = await holder.acquire('k');
  const waiting = waiter.acquire('k');
  await untilNotifiable(server, 'k');
  // Keep the clock jump under 1 s. After a longer jump, the waiter would seem possibly dead, and get the lock for only 2 s.
  server.setClock(850);
  await lock.release();
  const next = await waiting;
  const left = (await server.command('pttl', '{nestlock:k}')) as number;
  expect(next.remainingTime()).toBeLessThanOrEqual(left);
  expect(next.remainingTime()).toBeGreaterThan(0);
  await next.release();
});

it('after the clock jumps back, a lease that is not renewed outlasts its ttl until the clock catches up', async () => {
  const { server } = redis;
  const proxy = await proxyOf(server);
  const [holder, other] = [await serviceOn(proxy.url, { ttl: SHORT / 2 }), await serviceOn(server.url)];
  const lock = await holder.acquire('k');
  proxy.hold('requests');
  server.setClock(-HOUR);
  await sleep(SHORT / 2 + 200);
  expect([lock.held, await other.tryAcquire('k')]).toEqual([false, null]);
  server.setClock(0);
  await other.run('k', () => proxy.restore());
  await lock.release();
});
