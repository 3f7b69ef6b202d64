import { findBody } from '../../core/sections/sections';
import type { LockedMethod, MethodBody, MethodCall } from './locked-method';

/**
 * Adjusts a call that is made inside a critical section. It inherits the locks of the method's outer lock decorators. If an override calls
 * it as `super.method()`, it reuses the override's lock. `promise` is the promise that the method's caller receives.
 */
export function joinEnclosingCalls(call: MethodCall, promise: Promise<unknown> | undefined): void {
  const { method, self, locks } = call;
  const find = (test: (other: LockedMethod) => boolean): MethodBody | undefined =>
    findBody<MethodBody>(
      (body) => body.self === self && body.method?.property === method.property && test(body.method),
    );
  call.earlier = find((other) => other !== method && other.target === method.target)?.held;
  call.body.isTaken = (promise && locks.watch?.(promise)) ?? (() => true); // a mock may have no watch()
  if (!find((other) => Object.prototype.isPrototypeOf.call(method.target, other.target))) return;
  call.options = { ...call.options, reentrant: true };
  call.runOnce = undefined;
}
