import type { Lock } from './lock';
import type { LockCall } from './lock-call';
import type { OnceResult } from './once/once';
import type { Duration, LeadOptions, OnceOptions, OrUndefined, RunOptions } from './options';
import { sharedSymbol } from './runtime/copies';

type Fn<T> = (lock: Lock) => T | PromiseLike<T>;

/** The public methods through which a `LockService` acquires locks. A mock may have only `run`. */
export interface PublicMethods {
  run<T>(key: LockCall['key'], fn: Fn<T>, options?: OrUndefined<RunOptions>): Promise<T>;
  once?<T>(key: string, work: Fn<T>, options: OrUndefined<OnceOptions>): Promise<OnceResult<T>>;
  lead?(key: string, work: Fn<unknown>, options?: LeadOptions): unknown;
}

/** The property in which an adapter leaves the call on its function. A Proxy or a copy of the function keeps it. */
const CALL = sharedSymbol('call');

type CallCarrier = Record<symbol, LockCall | undefined>;

/**
 * Passes calls to the public methods of a mock, or of a service whose methods a spy or a subclass has replaced.
 * If such a method calls the original, `callOf` restores the rest of the call.
 */
export class MockAdapter {
  constructor(private readonly service: PublicMethods) {}

  run<T>(call: LockCall<T>): Promise<T> {
    // Pass a copy of the options, which a subclass may change.
    return this.service.run(call.key, functionOf(call), { ...call.options });
  }

  /** The caller must check that the mock has `once`. */
  once<T>(call: LockCall<T>, remember: Duration): Promise<OnceResult<T>> {
    return this.service.once!(call.key as string, functionOf(call), { ...call.options, remember });
  }

  /** Does nothing if the mock has no `lead`. */
  lead(call: LockCall): void {
    this.service.lead?.(call.key as string, functionOf(call), call.options);
  }
}

/** Returns the call's function, from which `callOf` can restore the call. */
function functionOf<T>(call: LockCall<T>): Fn<T> {
  const fn = call.fn as Fn<T> & CallCarrier;
  fn[CALL] = call;
  return fn;
}

/** Creates the call object for the arguments of a public method. */
export function callOf<T>(key: LockCall['key'], fn: Fn<T>, options: LockCall['options']): LockCall<T> {
  const adapted = (fn as Fn<T> & CallCarrier)[CALL];
  if (adapted) return { ...adapted, key, fn, options };
  return { key, fn, options, method: { where: fn.name } };
}
