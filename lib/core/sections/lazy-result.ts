// An Observable or a generator does its work only when the caller consumes it, which is after the release. `once` would
// also record that work as done. Such a result therefore fails the critical section.
import { types } from 'node:util';
import { LockConfigError } from '../errors';

/** @throws LockConfigError if the result of a critical section is an Observable or a generator */
export function rejectLazyResult(result: unknown): void {
  if (typeof result !== 'object' || result === null) return;

  if (isColdObservable(result)) {
    throw lazyResultError('an Observable', 'Return lastValueFrom(…), or firstValueFrom(…) if it never completes');
  }
  if (types.isGeneratorObject(result)) throw lazyResultError('a generator', 'Consume it inside the function');
}

/** Subscribing starts no work in a Subject, or in the connectable result of `ClientProxy.emit()`. */
function isColdObservable(value: object): boolean {
  const isObservable = 'subscribe' in value && 'pipe' in value && typeof value.subscribe === 'function';
  return isObservable && !('next' in value) && !('connect' in value);
}

function lazyResultError(what: string, remedy: string): LockConfigError {
  return new LockConfigError(
    `A function under a lock returned ${what}, which would run without the lock. ${remedy}. ` +
      'If it needs no lock, create it after the call.',
  );
}
