import type { LockKey } from '../../core/input/key';
import { enclosingCalls, isInSection } from '../../core/sections/sections';
import type { LockedMethod, MethodCall } from './locked-method';

/** What a call takes over from the running calls of the same object and method. */
export interface Inheritance {
  /** The locks of the method's outer lock decorators, if it has any. */
  readonly outerLocks: MethodCall['held'] | undefined;
  /** Whether an override has made the call as `super.method()`. The call then reuses the override's lock. */
  readonly isSuperCall: boolean;
  /** Whether an override has decided that the call runs, so that the call needs no record of its own. */
  readonly isDecided: boolean;
}

const NOTHING: Inheritance = { outerLocks: undefined, isSuperCall: false, isDecided: false };

export function inheritanceOf(method: LockedMethod, self: object, key: LockKey): Inheritance {
  if (!isInSection()) return NOTHING;

  const enclosing = enclosingCallsOf(self, method.property);
  const outerDecorator = enclosing.find((other) => other.method !== method && other.method.target === method.target);
  const overrides = enclosing.filter((other) => isOverride(other.method, method));
  const isSuperCall = overrides.length > 0;

  // The schedule of a job belongs to the override. `once` does only if the override has its own for the same key.
  const isJobOfOverride = isSuperCall && method.job !== undefined;
  const isRecordedByOverride = overrides.some((override) => recordsKey(override, method, key));
  return { outerLocks: outerDecorator?.held, isSuperCall, isDecided: isJobOfOverride || isRecordedByOverride };
}

/** Returns the running calls of an object's method, innermost first. */
function enclosingCallsOf(self: object, property: PropertyKey): MethodCall[] {
  const ofSameObject = enclosingCalls().filter((other) => 'self' in other && other.self === self) as MethodCall[];
  return ofSameObject.filter((other) => other.method.property === property);
}

function isOverride(other: LockedMethod, method: LockedMethod): boolean {
  return Object.prototype.isPrototypeOf.call(method.target, other.target);
}

/** Checks whether the override records its success under this key of the overridden method. */
function recordsKey({ method, held }: MethodCall, overridden: LockedMethod, key: LockKey): boolean {
  const isRecorded = method.runOnce !== undefined && method.instance === overridden.instance;
  return isRecorded && held.at(-1)?.keys[0] === String(key);
}
