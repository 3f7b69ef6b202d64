import { findBody } from '../../core/sections/sections';
import type { LockedMethod, MethodBody, MethodCall } from './locked-method';

/**
 * Adjusts a call that is made inside a critical section. It inherits the locks of the method's outer lock decorators.
 * If an override calls it as `super.method()`, it reuses the override's lock. `promise` is the promise that the
 * method's caller receives.
 */
export function joinEnclosingCalls(call: MethodCall, promise: Promise<unknown> | undefined): void {
  const { method, self, locks } = call;
  const find = (test: (other: LockedMethod) => boolean): MethodBody | undefined =>
    findBody<MethodBody>(
      (body) => body.self === self && body.method?.property === method.property && test(body.method),
    );

  const outerDecorator = find((other) => other !== method && other.target === method.target);
  call.earlier = outerDecorator?.held;

  const isTaken = promise && locks.watch?.(promise); // a mock may have no watch()
  call.body.isTaken = isTaken ?? (() => true);

  const override = find((other) => Object.prototype.isPrototypeOf.call(method.target, other.target));
  if (!override) return;
  call.options = { ...call.options, reentrant: true };
  call.runOnce = undefined;
}
