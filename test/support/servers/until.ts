import { AssertionError } from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';

/**
 * Polls `check` until it returns a truthy value, and resolves with that value. Also retries if `check` throws,
 * except after a failed assertion, so that a later attempt cannot hide a violation.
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
      if (isFailedAssertion(error)) throw error;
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

/** Checks whether Jest's `expect` or `node:assert` has thrown the error. */
function isFailedAssertion(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false;
  return 'matcherResult' in error || error instanceof AssertionError;
}

/** Waits until a renewal has extended the lock's deadline. If the lock is lost, rejects with the reason and its causes. */
export async function untilRenewed(lock: Pick<Lock, 'held' | 'remainingTime' | 'signal'>): Promise<void> {
  const end = (): number => performance.now() + lock.remainingTime();
  const before = end();
  await until('a renewal, or a loss', () => !lock.held || end() > before + 1_000);
  if (lock.held) return;

  const reason: unknown = lock.signal.reason;
  throw new Error(`The lock was lost instead of renewed: ${describeWithCauses(reason)}`, { cause: reason });
}

/** Describes an error and its causes, one in each line, because the summary of the failures shows only the message. */
function describeWithCauses(error: unknown): string {
  const cause = (error as Error | undefined)?.cause;
  return cause === undefined ? String(error) : `${String(error)}\nCaused by ${describeWithCauses(cause)}`;
}
