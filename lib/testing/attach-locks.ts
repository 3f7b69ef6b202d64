import { expected, warnOfSurplus } from '../core/input/checks';
import { checkInstance } from '../nest/lock.tokens';
import { attachRef, type Locks, LockServiceRef } from '../nest/lock-service-ref';

/**
 * Makes the decorated methods of an object that Nest did not create use this `LockService`, for example in unit tests. A mock
 * with a `run` method is enough.
 *
 * @param instance - the `instance` option of the decorator; default: none
 * @returns the object
 * @example
 * const service = attachLocks(new TicketService(), locks);
 */
export function attachLocks<T extends object>(object: T, locks: Locks, instance?: string): T {
  warnOfSurplus('attachLocks()', arguments, 3);
  if (typeof object !== 'object' || object === null)
    throw expected('object', 'an instance, such as new TicketService()', object);
  if (typeof (locks as Partial<Locks> | undefined)?.run !== 'function')
    throw expected('locks', 'a LockService, or a mock with run()', locks);
  checkInstance(instance);
  attachRef(object, new LockServiceRef(instance, locks));
  return object;
}
