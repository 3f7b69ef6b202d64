import type { LockBackend } from '../core/backend';

/**
 * An optional feature of a backend. If a backend lacks a feature, the conformance cases check the behaviour that is
 * described under "Without it".
 *
 * - `'acquire'`: a grant excludes other holders.
 *   Without it, the backend is optimistic, and `release()` detects conflicts.
 * - `'shared'`: the backend grants shared claims. Without it, they reject with `LockConfigError`.
 * - `'permits'`: the backend limits the number of shared holders.
 *   Without it, such claims reject with `LockConfigError`.
 * - `'fifo'`: waiters from different processes are served in order. Without it, all waiters are served, in any order.
 * - `'handoff'`: a grant can reserve several consecutive fencing tokens. Without it, every grant has exactly one token.
 * - `'leases'`: a grant that is not renewed expires after its TTL, even if its process is alive.
 *   Without it, a grant lasts as long as the session of its process.
 * - `'fair'`: shared claims wait behind earlier exclusive claims. Implied by `'fifo'`.
 *   Without it, readers can starve a writer.
 * - `'reacquire'`: a holder can acquire its lock again without waiting, and the TTL of the new claim applies.
 *   Without it, a lock with `minHold` may stay held longer after a shutdown.
 */
export type LockBackendCapability =
  'acquire' | 'shared' | 'permits' | 'fifo' | 'handoff' | 'leases' | 'fair' | 'reacquire';

/** Gives the conformance cases access to a store, and control over its clock and connections. */
export interface LockBackendHarness {
  /**
   * The TTL of locks that expire during a case, in ms. Choose it as short as the store allows, but much longer than
   * any stall of the test machine: 2,000 to 3,000 for a database server, or a third of the session timeout for a store
   * with sessions.
   */
  readonly ttl: number;

  /**
   * The TTL of locks that are renewed during a case, in ms. Set it if the test machine can stall for longer than `ttl`.
   * A higher value makes these cases slower. Default: `ttl`.
   */
  readonly renewedTtl?: number;

  /**
   * The maximum number of locks that one backend can hold at the same time, at least 16.
   * Set it if each lock needs a connection. Default: 120.
   */
  readonly maxHolds?: number;

  /**
   * Creates a backend on the same store, to simulate another process. The case opens and closes the backend.
   * For an in-process store, this method can return the same object each time.
   */
  connect(): Promise<LockBackend>;

  /** Creates a backend like `connect()`, with a connection that the case can cut. */
  connectCuttable(): Promise<CuttableBackend>;

  /**
   * Creates a backend like `connect()`, which receives every reply of the store at least `ms` milliseconds late. Delay
   * the replies between the store and the backend, for example in a TCP proxy: a wrapper around the backend, such as
   * `faultyBackend()`, delays a deadline that is already computed. For a store with sessions, the session timeout must
   * be three times `ttl`. `ms` is a tenth of `ttl`, and the backend's timeouts must allow for a delayed handshake.
   *
   * Without this method, the case that checks deadlines after late replies is skipped with a process warning.
   */
  connectSlow?(ms: number): Promise<LockBackend>;

  /** Creates a backend whose store is unreachable: the connection is refused, or requests get no response. */
  unreachable(): Promise<LockBackend>;

  /** Advances time by `ms` milliseconds, either on the backend's fake clock or by sleeping. */
  advance(ms: number): Promise<void>;

  /**
   * Lists everything that remains in the store, such as holders, waiters, nodes, rows and timers.
   * The list must be empty after every case. Omit data that is meant to outlive a lock, such as fencing tokens.
   */
  residue(): Promise<readonly string[]>;
}

/** A backend whose connection to the store can be cut, to simulate a crash or a network partition. */
export interface CuttableBackend {
  /** The backend, not yet opened. */
  readonly backend: LockBackend;
  /** Drops all further requests and responses between the backend and the store. */
  cut(): Promise<void> | void;
}

/** A conformance test case, independent of the test runner. */
export interface LockBackendCase {
  /** The name of the case. It is unique and stable across releases, so you can use it to skip a case. */
  readonly name: string;
  /** The case applies to backends with all of these capabilities. */
  readonly needs: readonly LockBackendCapability[];
  /** The case applies to backends without this capability. */
  readonly lacks?: LockBackendCapability;
  /**
   * The optional method of the harness that the case needs. If the harness lacks the method, `run()` checks nothing,
   * and emits the process warning `NESTLOCK_SKIPPED_CASE`. Use this property to skip the case in your test runner.
   */
  readonly harnessMethod?: 'connectSlow';
  /** Runs the case. Rejects with an `AssertionError` from `node:assert` if the backend fails it. */
  run(harness: LockBackendHarness): Promise<void>;
}
