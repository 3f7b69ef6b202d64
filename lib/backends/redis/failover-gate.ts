import type { Effect } from './operations';

/**
 * Decides which operations may be sent to a server that may have lost locks in a restart or failover. `RestartDelay` in
 * `failover/` is the default, and `Membership` implements the option `grace`. A Cluster has `OPEN_GATE`.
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
  admits(effect: Effect, now: number, continuesLock: boolean): boolean;
  /** Called just before the backend disconnects. */
  leave(): Promise<void> | void;
  /** Called after an error that may come from a proxy. */
  onUnknownError(): void;
  /** Called when the address turns out to have several shards. */
  onSeveralShards(): void;
}

/** Admits every operation. */
export const OPEN_GATE: FailoverGate = {
  isPrimary: true,
  blockReason: undefined,
  isDelaying: false,
  error: undefined,
  admits: () => true,
  leave: () => undefined,
  onUnknownError: () => undefined,
  onSeveralShards: () => undefined,
};
