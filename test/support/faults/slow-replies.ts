import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import type { TcpProxy } from '../servers/proxy';
import { until } from '../servers/until';

/** The ttl, and the delay of each request and each reply, in ms. A round trip takes much longer than the clock drift margin. */
const TTL = 6_000;
const DELAY = 200;

/**
 * Asserts that a lock's deadline counts from when the request was sent, both after the grant and after a renewal. The store may have
 * started the lease at any moment of the round trip. A busy machine only reduces the remaining time.
 *
 * @param locks - a service that connects to its store through `proxy`
 */
export async function expectDeadlinesFromRequests(locks: LockService, proxy: TcpProxy): Promise<void> {
  await locks.run('slow', () => undefined); // connects, and initializes the key in the store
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
