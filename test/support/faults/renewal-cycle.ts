// Times a fault relative to the renewals of a lock. A lock that was just acquired has more time left than it will ever have again.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockEvent } from '../../../lib/core/holding/events';
import type { Lock } from '../../../lib/core/lock';
import { until } from '../servers/until';

/** Points of the renewal cycle, as fractions of the time between two renewals. */
export const PHASES = [0, 0.5, 0.9] as const;

/** Waits until the lock has been renewed twice, and then for the fraction `phase` of the time between the renewals. Ends early at a loss. */
export async function untilPhase(lock: Lock, phase: number): Promise<void> {
  const times: number[] = [];
  const onRenewal = (event: unknown): void => {
    if ((event as LockEvent).key.endsWith(lock.keys[0]!)) times.push(performance.now());
  };
  subscribe('nestlock:renew', onRenewal);
  try {
    await until('two renewals, or a loss', () => times.length >= 2 || !lock.held);
  } finally {
    unsubscribe('nestlock:renew', onRenewal);
  }
  const [first = 0, second = 0] = times;
  await sleep(Math.max(0, second + phase * (second - first) - performance.now()));
}

/** Returns one key for each of the `PHASES`. */
export const keysFor = (key: string): string[] => PHASES.map((phase) => `${key}-${phase}`);

/**
 * Acquires the locks of `keysFor(key)` at different times, and waits until all have been renewed. A fault right after that hits each lock
 * at another point of its renewal cycle.
 *
 * @param cycle - the approximate time between two renewals, in ms
 */
export async function acquireInPhases(
  key: string,
  cycle: number,
  acquire: (key: string) => Promise<Lock>,
): Promise<Lock[]> {
  const acquiring = keysFor(key).map(async (each, i) => {
    await sleep(PHASES[i]! * cycle);
    return until('a lock', () => acquire(each));
  });
  const locks = await Promise.all(acquiring);
  await untilPhase(locks.at(-1)!, 0);
  return locks;
}
