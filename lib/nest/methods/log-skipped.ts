import { forgetCommand } from '../../core/input/command-advice';
import { manualPage } from '../../core/runtime/manual';
import { coreOf } from '../../core/service-core';
import type { Locks } from '../container/lock-service-ref';
import { serviceAdvice } from '../container/lock.tokens';
import { isDebugEnabled, loggerOf } from '../container/logger';
import type { LockedMethod } from './locked-method';

/** The maximum number of keys in `loggedKeys` for each service. */
const MAX_LOGGED_KEYS = 10_000;

/** The keys that `logAlreadyDone` has logged, oldest first. */
const loggedKeys = new WeakMap<Locks, Set<string>>();

/**
 * Logs at debug level that a call was skipped, and who holds its lock.
 * `ifFree` is the reason to log if the lock has no holder.
 */
export async function logSkipped(where: string, key: string | undefined, locks: Locks, ifFree?: string): Promise<void> {
  if (!isDebugEnabled()) return;

  const holder = key === undefined ? undefined : await locks.whoHolds?.(key);
  if (!holder && ifFree !== undefined) {
    logSkippedBecause(where, ifFree);
    return;
  }

  const { label = 'another caller', remainingTime } = holder ?? {};
  const time =
    remainingTime === undefined ? '' : `, for another ${Math.ceil(remainingTime / 1_000)} s unless it is renewed`;
  logSkippedBecause(where, `${label} holds the lock "${key}"${time}`);
}

export function logSkippedBecause(where: string, reason: string): void {
  loggerOf('DistributedLock').debug(`${where} was skipped: ${reason}.`);
}

/**
 * Logs that `once` skipped a call. The first skip of each key may be unexpected, so it uses the level `log`; later
 * skips use `debug`.
 */
export function logAlreadyDone({ where, instance }: LockedMethod, key: string, locks: Locks): void {
  const wasLogged = checkAndMarkLogged(key, locks);
  if (wasLogged && !isDebugEnabled()) return;

  const shown = JSON.stringify(key);
  const text = `${where} was skipped: it was done before, for ${shown}.`;
  const logger = loggerOf('DistributedLock');
  if (wasLogged) {
    logger.debug(text);
  } else {
    const command = forgetCommand(key, { prefix: coreOf(locks)?.givenPrefix });
    logger.log(
      `${text} To do it again, first call locks.forget(${shown})${serviceAdvice(instance)}. ` +
        `Or give the CLI the application's store and table (see ${manualPage('guide/command.md')}), ` +
        `and run: ${command}`,
    );
  }
}

/** Records the key, and returns whether it had been logged before. */
function checkAndMarkLogged(key: string, locks: Locks): boolean {
  const keys = loggedKeys.getOrInsertComputed(locks, () => new Set());
  if (keys.has(key)) return true;

  if (keys.size >= MAX_LOGGED_KEYS) {
    const [oldest] = keys;
    keys.delete(oldest!);
  }
  keys.add(key);
  return false;
}
