/**
 * Decides which operations may be sent to a server that may have lost locks in a restart or failover. `RestartDelay` in
 * `failover/` is the default, and `Membership` implements the option `grace`. A Cluster has no gate.
 */
export interface FailoverGate {
  /** Whether a grant that arrives now can be trusted to come from the current primary. */
  readonly isPrimary: boolean;
  /** Why the server grants no new locks although it is reachable, if callers should be told. */
  readonly blockReason: string | undefined;
  /** Whether new locks wait while a working server gets its locks back. That suspends `commandTimeout`. */
  readonly isDelaying: boolean;
  /** The error of the last attempt to restore the locks, if that attempt failed. */
  readonly error: unknown;
  /**
   * Checks whether an operation may be sent at the local time `now`.
   *
   * @param continuesLock - whether the operation is a lock request for a lock that is already held
   */
  admits(operation: string, now: number, continuesLock: boolean): boolean;
  /** Called just before the backend disconnects. */
  leave(): Promise<void> | void;
  /** Called after an error that may come from a proxy. */
  rejoin?(): void;
  /** Called when the address turns out to have several shards. */
  warnOfShards?(): void;
}

/**
 * The operations that acquire a lock or grant it to a waiter.
 * After a failover, they wait until all held locks are restored.
 */
export const NEEDS_ALL_LOCKS = new Set(['acquire', 'acquireShared', 'resume', 'free']);
