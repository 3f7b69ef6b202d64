// Wraps each decorator above a lock, so that `OuterCall` sees when it begins and finishes. One wrapper around all of
// them would not suffice: a debounce or a queue finishes before the `@Transactional()` below it has begun. Only the
// decorators from one that returns a new descriptor outwards share a wrapper, because their assignments cannot be seen.
import { coreOf } from '../../core/service-core';
import { ambientTransactions, passedTransactions } from '../../core/transactions/open-transactions';
import { locksOf } from '../container/lock-service-ref';
import type { AnyMethod } from '../keys/method-key';
import type { LockedMethod } from '../methods/locked-method';
import { lockOfWrapper, locksAt } from '../methods/method-locks';
import { OuterCall, type OuterDecorator } from '../methods/outer-call';
import { ownMetadata, proxyMethod } from '../methods/proxy-method';

const trackers = new WeakSet<object>();
let lastLevel = 0;

/** Tracks the decorators that are applied after this lock. */
export function trackDecoratorsAbove(locked: LockedMethod, descriptor: PropertyDescriptor): void {
  trackAssignments(locked, descriptor);

  // A decorator may also return a new descriptor, or wrap the methods of its class. All have run after one microtask.
  void Promise.resolve().then(() => {
    const { target, property } = locked;
    const method: unknown = Object.getOwnPropertyDescriptor(target, property)?.value;
    if (typeof method !== 'function') return;

    Reflect.defineProperty(target, property, { value: trackDecorator(method as AnyMethod, locked) });
  });
}

/** Wraps the method if it is another decorator's wrapper around the locks that have been applied so far. */
export function trackDecorator(method: AnyMethod, { target, property }: LockedMethod): AnyMethod {
  const locks = locksAt(target, property).filter(({ returns }) => returns === 'promise');
  if (locks.length === 0 || lockOfWrapper(method) || trackers.has(method)) return method;

  lastLevel++;
  const decorator: OuterDecorator = { locks, level: lastLevel, withoutResult: new Set(), repeating: new Set() };
  const tracker = proxyMethod(method, (self, args) => {
    const outer = new OuterCall(decorator, args, openTransactions(locks[0]!, self, args));
    return outer.run(() => Reflect.apply(method, self, args));
  });

  trackers.add(tracker);
  return tracker;
}

/** Tracks each wrapper that a later decorator assigns to `descriptor.value`. */
function trackAssignments(locked: LockedMethod, descriptor: PropertyDescriptor): void {
  let value: unknown = descriptor.value;
  let updateMetadata: (() => void) | undefined;

  Object.defineProperty(descriptor, 'value', {
    get(): unknown {
      updateMetadata?.();
      return value;
    },
    set(wrapper: unknown): void {
      value = typeof wrapper === 'function' ? trackDecorator(wrapper as AnyMethod, locked) : wrapper;
      updateMetadata = value === wrapper ? undefined : followMetadata(wrapper as AnyMethod, value as AnyMethod);
    },
  });
}

/** Returns a function that copies the metadata which a decorator has set on its wrapper after assigning it. */
function followMetadata(wrapper: AnyMethod, tracker: AnyMethod): () => void {
  let copied = ownMetadata(wrapper);

  return () => {
    const current = ownMetadata(wrapper);
    for (const [key, value] of current) {
      if (copied.get(key) !== value) Reflect.defineMetadata(key, value, tracker);
    }
    copied = current;
  };
}

function openTransactions({ where, instance }: LockedMethod, self: unknown, args: unknown[]): readonly object[] {
  try {
    const core = coreOf(locksOf(self, where, instance));
    return [...passedTransactions(args), ...ambientTransactions(core?.transactionReaders)];
  } catch {
    return []; // the lock reports a missing LockService, if the decorator calls it
  }
}
