import { expected } from '../core/input/checks';
import { testBackends } from '../core/jobs/jobs';
import { coreOf } from '../core/service-core';
import { checkInstance } from '../nest/container/lock.tokens';
import { attachRef, type Locks, LockServiceRef } from '../nest/container/lock-service-ref';

/**
 * Attaches a `LockService` to an object that Nest did not create, so that its decorated methods work, for example in a
 * unit test. With `memoryBackend()` or `TestLockBackend`, a direct call of a method with `@OncePerTick` then runs at
 * any time of day. This function is also safe in production.
 *
 * @param locks - a `LockService`, or a mock with a `run()` method
 * @param instance - the `instance` option of the decorators. Omit it for the default module
 * @returns the same object
 * @throws LockConfigError if an argument is invalid
 * @example
 * const service = attachLocks(new TicketService(), locks);
 */
export function attachLocks<T extends object>(object: T, locks: Locks, instance?: string): T {
  if (typeof object !== 'object' || object === null) {
    throw expected('object', 'an instance, such as new TicketService()', object);
  }
  if (typeof (locks as Partial<Locks> | undefined)?.run !== 'function') {
    throw expected('locks', 'a LockService, or a mock with run()', locks);
  }
  checkInstance(instance);

  attachRef(object, new LockServiceRef(instance, locks));
  const backend = coreOf(locks)?.backend;
  if (backend?.name === 'memory') testBackends.add(backend); // any other store may be shared with other processes
  return object;
}
