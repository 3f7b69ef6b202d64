import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';

/**
 * Asks again and again until the answer is truthy, and resolves to it. A question that fails is asked again, too.
 * @throws Error when `timeout` ms have not been enough
 */
export async function until<T>(
  what: string,
  ask: () => T | Promise<T>,
  timeout = 120_000,
): Promise<Exclude<T, false | null | undefined>> {
  const start = performance.now();
  for (;;) {
    let cause: unknown;
    try {
      const answer = await ask();
      if (answer) return answer as Exclude<T, false | null | undefined>;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > start + timeout) {
      throw new Error(`Waited ${timeout} ms for this, in vain: ${what}${cause ? ` (${String(cause)})` : ''}`, {
        cause,
      });
    }
    await sleep(Math.min(200, 20 + (performance.now() - start) / 20)); // many questions cost a server a new connection
  }
}

/** Resolves when the lock has been renewed, and so lasts longer than it did; rejects if it is lost. */
export async function untilRenewed(lock: Pick<Lock, 'held' | 'remainingTime'>): Promise<void> {
  const end = (): number => performance.now() + lock.remainingTime();
  const before = end();
  await until('a renewal, or a loss', () => !lock.held || end() > before + 1_000);
  if (!lock.held) throw new Error('The lock was lost instead of renewed');
}
