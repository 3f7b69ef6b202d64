import type { ResolvedOptions } from '../input/options';
import type { Lock } from '../lock';
import type { LockedBy } from '../locked-body';

/** A call of `LockService.run`, with validated arguments. */
export interface RunCall<T> {
  readonly keys: readonly string[];
  readonly fn: (lock: Lock) => T | PromiseLike<T>;
  readonly options: ResolvedOptions;
  readonly method: LockedBy;
  /** When the call was made, by the service's clock. */
  readonly since: number;
}
