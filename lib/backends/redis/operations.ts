/**
 * What an operation does, which decides whether a `FailoverGate` lets it be sent.
 *
 * - `reads`: changes nothing
 * - `removes`: deletes a holder, a waiter or a record, which is harmless even on a primary that was replaced
 * - `writes`: stores data other than a lock
 * - `renews`: extends a lease
 * - `grants`: acquires a lock, or grants it to a waiter. After a failover, it waits until all locks are restored
 * - `restores`: puts a held lock back after a failover or restart
 */
export type Effect = 'reads' | 'removes' | 'writes' | 'renews' | 'grants' | 'restores';

/** The properties of an operation of the Lua script. */
export interface OperationKind {
  /** The number of its KEYS. */
  readonly keys: number;
  /** The number of its ARGV, including its name. */
  readonly args: number;
  readonly effect: Effect;
  /** Whether it waits for the replicas, if the option `replicas` is set. */
  readonly replicated: boolean;
  /** Whether its reply misleads if the server has evicted a key: see `EvictionCheck`. */
  readonly evictable: boolean;
}

/**
 * The operations of the Lua script. script.ts names the file that describes each.
 *
 * A release does not wait for the replicas, because losing it only prolongs the lock. Neither does `reclaimStrictly`: a
 * new primary may have no replica yet, which must not hold up restoring the locks.
 */
export const OPERATIONS = {
  acquire: { keys: 5, args: 5, effect: 'grants', replicated: true, evictable: true },
  acquireShared: { keys: 5, args: 5, effect: 'grants', replicated: true, evictable: true },
  resume: { keys: 5, args: 5, effect: 'grants', replicated: true, evictable: false },
  free: { keys: 5, args: 2, effect: 'grants', replicated: false, evictable: false },

  renew: { keys: 1, args: 3, effect: 'renews', replicated: true, evictable: false },
  renewShared: { keys: 1, args: 3, effect: 'renews', replicated: true, evictable: false },

  release: { keys: 5, args: 2, effect: 'removes', replicated: false, evictable: false },
  drop: { keys: 5, args: 2, effect: 'removes', replicated: false, evictable: false },
  outdate: { keys: 5, args: 3, effect: 'removes', replicated: true, evictable: false },
  forget: { keys: 2, args: 2, effect: 'removes', replicated: false, evictable: false },

  reclaim: { keys: 5, args: 5, effect: 'restores', replicated: true, evictable: false },
  reclaimStrictly: { keys: 5, args: 5, effect: 'restores', replicated: false, evictable: false },

  inspect: { keys: 5, args: 2, effect: 'reads', replicated: false, evictable: false },
  recall: { keys: 2, args: 3, effect: 'reads', replicated: true, evictable: true },

  remember: { keys: 3, args: 4, effect: 'writes', replicated: true, evictable: false },
  probe: { keys: 1, args: 2, effect: 'writes', replicated: false, evictable: false },
} as const satisfies Record<string, OperationKind>;

export type OperationName = keyof typeof OPERATIONS;

/** The ARGV of one operation: see script.ts. */
export type OperationArgs = readonly [name: OperationName, ...rest: string[]];
