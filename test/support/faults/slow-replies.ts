import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';
import type { TcpProxy } from '../servers/proxy';
import { until } from '../servers/until';

/**
 * `TTL` is the lock's ttl, and `DELAY` is the latency that the proxy adds in each direction, both in ms. The delay makes a round trip much
 * longer than the clock drift margin, so that the margin alone cannot make the test pass.
 */
const TTL = 6_000;
const DELAY = 200;

/**
 * Asserts that a lock's deadline counts from when the acquire or renew request was sent, not from when the reply arrived, because the store
 * may have started the lease at any moment in between. A busy machine cannot fail the assertion, which is an upper bound on the remaining
 * time.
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
