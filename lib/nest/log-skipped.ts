import { forgetCommand } from '../core/input/command-advice';
import { inAllCopies } from '../core/runtime/copies';
import type { Locks } from './lock-service-ref';
import { isDebugEnabled, loggerOf } from './nest-copies';

/** How many keys `named` has for each service. */
const MAX_NAMED = 10_000;

/** The keys that `logDone` has named, the oldest first. */
const named = new WeakMap<Locks, Set<string>>();

/** The option `prefix` of each service that has one. */
export const prefixes = inAllCopies('prefixes', () => new WeakMap<Locks, string>());

/** Says at debug level that a call was skipped, and who holds its lock: otherwise a job that another instance runs looks broken. */
export async function logSkipped(where: string, key: string | undefined, locks: Locks): Promise<void> {
  if (!isDebugEnabled()) return;
  const holder = key === undefined ? undefined : await locks.whoHolds?.(key);
  const { label = 'another caller', remainingTime } = holder ?? {};
  const time =
    remainingTime === undefined ? '' : `, for another ${Math.ceil(remainingTime / 1_000)} s unless it is renewed`;
  loggerOf('DistributedLock').debug(`${where} was skipped: ${label} holds the lock "${key}"${time}.`);
}

/** Says that a call was skipped whose work was done before. The first time for each key at the level `log`, since it may surprise. */
export function logDone(where: string, key: string, locks: Locks): void {
  const isKnown = isNamed(key, locks);
  if (isKnown && !isDebugEnabled()) return;
  const shown = JSON.stringify(key);
  const text = `${where} was skipped: it was done before, for ${shown}.`;
  const logger = loggerOf('DistributedLock');
  if (isKnown) logger.debug(text);
  else {
    const command = forgetCommand(key, { prefix: prefixes.get(locks) });
    logger.log(`${text} To do it again, first call locks.forget(${shown}), or run: ${command}`);
  }
}

/** Whether the key was named before. */
function isNamed(key: string, locks: Locks): boolean {
  const keys = named.get(locks) ?? new Set<string>();
  named.set(locks, keys);
  if (keys.has(key)) return true;
  if (keys.size >= MAX_NAMED) keys.delete(keys.values().next().value!);
  keys.add(key);
  return false;
}
