import type { Lock } from './lock';
import type { LockCall } from './lock-call';
import type { OnceResult } from './once/once';
import type { Duration, LeadOptions, OnceOptions, OrUndefined, RunOptions } from './options';
import { inAllCopies } from './runtime/copies';

type Fn<T> = (lock: Lock) => T | PromiseLike<T>;

/** The public methods through which a `LockService` acquires locks. A mock may have only `run`. */
export interface PublicMethods {
  run<T>(key: LockCall['key'], fn: Fn<T>, options?: OrUndefined<RunOptions>): Promise<T>;
  once?<T>(key: string, work: Fn<T>, options: OrUndefined<OnceOptions>): Promise<OnceResult<T>>;
  lead?(key: string, work: Fn<unknown>, options?: LeadOptions): unknown;
}

/** The calls that an adapter has passed to a public method, by their function. */
const adaptedCalls = inAllCopies('adapted calls', () => new WeakMap<object, LockCall>());

/**
 * Passes calls to the public methods of a mock, or of a service whose methods a spy or a subclass has replaced.
 * If such a method calls the original, `callOf` restores the rest of the call.
 */
export class MockAdapter {
  constructor(private readonly service: PublicMethods) {}

  run<T>(call: LockCall<T>): Promise<T> {
    adaptedCalls.set(call.fn, call);
    return this.service.run(call.key, call.fn, call.options);
  }

  /** The caller must check that the mock has `once`. */
  once<T>(call: LockCall<T>, remember: Duration): Promise<OnceResult<T>> {
    adaptedCalls.set(call.fn, call);
    return this.service.once!(call.key as string, call.fn, { ...call.options, remember });
  }

  /** Does nothing if the mock has no `lead`. */
  lead(call: LockCall): void {
    adaptedCalls.set(call.fn, call);
    this.service.lead?.(call.key as string, call.fn, call.options);
  }
}

/** Creates the call object for the arguments of a public method. */
export function callOf<T>(key: LockCall['key'], fn: Fn<T>, options: LockCall['options']): LockCall<T> {
  const adapted = adaptedCalls.get(fn);
  if (adapted) return { ...adapted, key, fn, options };
  return { key, fn, options, method: { where: fn.name } };
}
