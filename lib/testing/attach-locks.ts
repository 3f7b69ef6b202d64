import { expected, warnOfExtraArguments } from '../core/input/checks';
import { checkInstance } from '../nest/container/lock.tokens';
import { attachRef, type Locks, LockServiceRef } from '../nest/container/lock-service-ref';

/**
 * Attaches a `LockService` to an object that Nest did not create, so that its decorated methods work, for example in a unit test.
 *
 * @param locks - a `LockService`, or a mock with a `run()` method
 * @param instance - the `instance` option of the decorators. Omit it for the default module
 * @returns the same object
 * @throws LockConfigError if an argument is invalid
 * @example
 * const service = attachLocks(new TicketService(), locks);
 */
export function attachLocks<T extends object>(object: T, locks: Locks, instance?: string): T {
  warnOfExtraArguments('attachLocks()', arguments, 3);
  if (typeof object !== 'object' || object === null)
    throw expected('object', 'an instance, such as new TicketService()', object);
  if (typeof (locks as Partial<Locks> | undefined)?.run !== 'function')
    throw expected('locks', 'a LockService, or a mock with run()', locks);
  checkInstance(instance);
  attachRef(object, new LockServiceRef(instance, locks));
  return object;
}
