/** An acquired lock. `run()` passes it to your function, and `acquire()` returns it. */
export interface Lock extends AsyncDisposable {
  /** The locked keys, without the prefix, sorted and without duplicates. */
  readonly keys: readonly string[];
  /**
   * A number that is greater than the token of every earlier exclusive holder of the key. Send it with each write to
   * the protected resource, and have the resource reject any token that is smaller than the greatest one it has seen.
   *
   * @throws LockConfigError if the lock has several keys (use `fencingTokens`), or if the strategy is `'optimistic'`,
   * which has no tokens
   */
  readonly fencingToken: bigint;
  /** The fencing token of each key. Empty with the strategy `'optimistic'`. */
  readonly fencingTokens: ReadonlyMap<string, bigint>;
  /**
   * Aborts when the lock is lost, with a `LockLostError` as its `reason`. Pass it to operations that can be cancelled.
   */
  readonly signal: AbortSignal;
  /**
   * Whether the lock is still held. Compares the local clock with the lock's deadline, and does not query the store.
   */
  readonly held: boolean;
  /**
   * Returns how long the lock stays held without another renewal, in ms. Returns 0 if the lock was lost or released.
   */
  remainingTime(): number;
  /**
   * Checks that the lock is still held, without querying the store.
   *
   * @throws LockLostError if the lock was lost or released
   */
  assertHeld(): void;
  /**
   * Releases the lock. This method is idempotent, and does not reject if the lock was already lost.
   * Inside `once` or a job's tick, the lock stays held until the work has ended, because its record needs the lock.
   *
   * @throws LockTransactionError if the lock is a transaction that was rolled back, or whose commit is not confirmed
   */
  release(): Promise<void>;
}
