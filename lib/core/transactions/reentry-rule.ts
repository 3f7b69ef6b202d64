import { LockTransactionError } from '../errors';
import type { ResolvedOptions } from '../input/options';
import type { Frame } from '../sections/awaiting';
import type { EnclosingSection } from '../sections/sections';

/** A call for a key that an enclosing critical section holds. */
export interface NestedCall {
  /** `'again'` for a call of `run`; `'handle'` for a call of `acquireWithin`, which runs no function. */
  readonly kind: 'again' | 'handle';
  readonly options: ResolvedOptions;
  /** When the call was made, by the service's clock. */
  readonly since: number;
  /** The stack frames that made the call, from `ReentryRule.callSite`. */
  readonly stack: readonly Frame[];
  /** Whether any code waits for the result of the call: see `ReentryRule.watch`. */
  isTaken(): boolean;
  /** Whether the call has settled. */
  isOver(): boolean;
}

/** An enclosing critical section that holds a key of the call. */
export interface Holder extends EnclosingSection {
  /** Whether the critical section runs in the transaction of the call. */
  readonly isSameTransaction: boolean;
  /**
   * Whether the critical section awaits the call, and so cannot end before it.
   * If `false`, the critical section has already finished.
   */
  readonly awaits: boolean;
}

/**
 * Decides whether a nested call without `reentrant: true` re-enters the lock of its enclosing critical section, or
 * waits for that section to end. Each value of the option `reentry` has its own implementation.
 */
export interface ReentryRule {
  /** Returns a function that reports whether any code waits for the promise of a call. */
  watch(promise: Promise<unknown>): () => boolean;
  /** Captures the functions that are making the current call, if the rule needs them. */
  callSite(): readonly Frame[];
  /**
   * Resolves with `true` if the call counts as awaited by the critical section.
   * Otherwise, resolves with `false` once the function of the critical section has settled.
   *
   * @param isSameTransaction - whether the critical section and the call run in the same transaction
   * @throws LockTimeoutError, LockReentryError, LockTransactionError, or the reason of the call's signal
   */
  awaits(holder: EnclosingSection, call: NestedCall, isSameTransaction: boolean): Promise<boolean>;
  /**
   * Decides whether a call stays in the transaction after waiting for the critical sections that hold its keys
   * (`holders`). The call must stay if the commit waits for the critical section that made the call (`caller`).
   */
  staysInTransaction(caller: EnclosingSection, holders: readonly Holder[]): boolean | Promise<boolean>;
}

/** Creates the error for a call that is not run because the critical section that made it has failed. */
export function callerFailed(keys: readonly string[]): LockTransactionError {
  const message =
    'This call was not run, because the critical section that made it has already ' +
    'failed and its transaction was rolled back.';
  return new LockTransactionError(message, { key: keys.join(', '), outcome: 'rolledBack' });
}
