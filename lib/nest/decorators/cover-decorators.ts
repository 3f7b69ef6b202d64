// Wraps the decorators above a lock, so that `OuterCall` sees when they begin and finish.
import { ambientTransactions, passedTransactions, readersOf } from '../../core/transactions/open-transactions';
import { locksOf } from '../container/lock-service-ref';
import type { AnyMethod } from '../keys/method-key';
import type { LockedMethod } from '../methods/locked-method';
import { lockOfWrapper, locksAt } from '../methods/method-locks';
import { OuterCall } from '../methods/outer-call';
import { proxyMethod } from '../methods/proxy-method';

/**
 * Covers the decorators above the outermost lock of a method.
 * Waits for one microtask, by which time the class and all its decorators have been evaluated.
 */
export function coverDecoratorsAbove(locked: LockedMethod): void {
  const { target, property } = locked;

  void Promise.resolve().then(() => {
    const method: unknown = Object.getOwnPropertyDescriptor(target, property)?.value;
    const isOutermost = locksAt(target, property)[0] === locked;
    if (!isOutermost || typeof method !== 'function') return;

    Reflect.defineProperty(target, property, { value: coverDecorators(method as AnyMethod, locked) });
  });
}

/** Wraps the method if another decorator has wrapped one of the locks that have been applied to it so far. */
export function coverDecorators(method: AnyMethod, { target, property }: LockedMethod): AnyMethod {
  const locks = locksAt(target, property).filter(({ returns }) => returns === 'promise');
  if (locks.length === 0 || lockOfWrapper(method)) return method;

  return proxyMethod(method, (self, args) => {
    const call = (): unknown => Reflect.apply(method, self, args);

    // Between two locks: the decorators further out finish later, so their call keeps all locks.
    const furtherOut = OuterCall.above(locks[0]!);
    if (furtherOut && furtherOut.locks.length > locks.length) return call();

    const outer = new OuterCall(locks, args, openTransactions(locks[0]!, self, args));
    return outer.run(() => callDecorators(outer, call));
  });
}

function callDecorators(outer: OuterCall, call: () => unknown): unknown {
  let isPending = false;
  try {
    const result = call();

    // Decorators that return the lock's own promise do nothing after the method.
    const passesThrough = result === outer.innerPromise;
    isPending = isThenable(result) && !passesThrough;
    return isPending ? outer.finish(Promise.resolve(result)) : result;
  } finally {
    if (!isPending) void outer.end();
  }
}

/** A transaction of Knex is a thenable, but no promise. */
function isThenable(value: unknown): boolean {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

function openTransactions({ where, instance }: LockedMethod, self: unknown, args: unknown[]): readonly object[] {
  try {
    const readers = readersOf.get(locksOf(self, where, instance));
    return [...passedTransactions(args), ...ambientTransactions(readers)];
  } catch {
    return []; // the lock reports a missing LockService, if the decorators call it
  }
}
