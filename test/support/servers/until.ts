import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';

/**
 * Polls `check` until it returns a truthy value, and resolves with that value. Also retries if `check` throws.
 * @throws Error after `timeout` ms
 */
export async function until<T>(
  what: string,
  check: () => T | Promise<T>,
  timeout = 120_000,
): Promise<Exclude<T, false | null | undefined>> {
  const start = performance.now();
  for (;;) {
    let cause: unknown;
    try {
      const answer = await check();
      if (answer) return answer as Exclude<T, false | null | undefined>;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > start + timeout) {
      throw new Error(`Waited ${timeout} ms for this, in vain: ${what}${cause ? ` (${String(cause)})` : ''}`, {
        cause,
      });
    }
    await sleep(Math.min(200, 20 + (performance.now() - start) / 20)); // backs off: many checks open a new connection
  }
}

/** Waits until a renewal has extended the lock's deadline. Rejects if the lock is lost. */
export async function untilRenewed(lock: Pick<Lock, 'held' | 'remainingTime'>): Promise<void> {
  const end = (): number => performance.now() + lock.remainingTime();
  const before = end();
  await until('a renewal, or a loss', () => !lock.held || end() > before + 1_000);
  if (!lock.held) throw new Error('The lock was lost instead of renewed');
}
