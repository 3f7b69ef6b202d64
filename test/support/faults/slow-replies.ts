import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import type { TcpProxy } from '../servers/proxy';
import { until } from '../servers/until';

/** In ms: the ttl, and how long each request and each answer is on its way. Together they take much longer than the margin for clocks. */
const TTL = 6_000;
const DELAY = 200;

/**
 * The store may have begun the lease at any moment between the request and the answer, so all that time is gone: after the grant, and after
 * a renewal. A busy machine only leaves less.
 *
 * @param locks - reaches its store through the proxy
 */
export async function expectDeadlinesFromRequests(locks: LockService, proxy: TcpProxy): Promise<void> {
  await locks.run('slow', () => undefined); // connects, and makes what the key needs
  proxy.delay(DELAY);
  let lock: Lock | undefined;
  const left: number[] = [];
  const onRenewal = (): void => void (lock && left.push(lock.remainingTime()));
  subscribe('nestlock:renew', onRenewal);
  try {
    await until('a lock that is renewed', async () => {
      const held = (lock = await locks.acquire('slow', { ttl: TTL }));
      const count = left.push(held.remainingTime());
      await until('a renewal, or a loss', () => left.length > count || !held.held);
      await held.release();
      return left.length > count;
    });
  } finally {
    unsubscribe('nestlock:renew', onRenewal);
    await proxy.restore();
  }
  expect(Math.max(...left)).toBeLessThan(TTL - 2 * DELAY);
}
