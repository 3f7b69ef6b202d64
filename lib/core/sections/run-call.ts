import type { Lock } from '../lock';
import type { LockCall } from '../lock-call';
import type { WaitTerms } from '../waiting/caller';

/** A call of `LockService.run`, with validated arguments. */
export interface RunCall<T> extends WaitTerms {
  readonly keys: readonly string[];
  readonly fn: (lock: Lock) => T | PromiseLike<T>;
  /** The call as it was made, which describes its method, request and transaction. */
  readonly origin: LockCall;
}
