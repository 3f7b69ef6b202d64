import type { Hold } from '../holding/hold';
import type { ResolvedOptions } from '../input/options';
import type { Lock } from '../lock';
import type { LockedBy } from '../locked-body';

/** A call of `LockService.run`, with validated arguments. */
export interface Call<T> {
  readonly keys: readonly string[];
  readonly fn: (lock: Lock) => T | PromiseLike<T>;
  readonly options: ResolvedOptions;
  readonly method: LockedBy;
  /** When the call was made, by the service's clock. */
  readonly since: number;
}

/** What a call shares with the critical sections around it. */
export interface Nesting {
  /** The locks that the call has re-entered. */
  readonly joined: readonly Hold[];
  /** The keys that the call must acquire itself. */
  readonly missing: readonly string[];
  /** Whether the enclosing critical section, if any, is assumed to await the call. */
  readonly isPart: boolean;
}
