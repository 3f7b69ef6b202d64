// The metadata that `lib/nest` attaches to the function that it passes to `LockService.run`. The property names are fixed, because the
// decorator and the service can belong to different copies of nestlock.

/** Describes the decorated method that runs as a critical section. */
export interface LockedBy {
  /** The name of the method or function, for the default label. */
  readonly where: string;
  /** The key template, which events report as their `name`. */
  readonly template?: string | undefined;
  /** Whether the keys come from a key template, so that the check for missing values in a key is unnecessary. */
  readonly hasFilledKeys?: boolean;
  /** Whether a `LockTimeoutError` is hidden from the caller, so that nestlock need not look up the holder for the message. */
  readonly isQuiet?: boolean;
}

/** The properties that a decorator sets on the function that it passes to `run`. */
export interface LockedBody {
  method?: LockedBy;
  /** Returns whether another promise has adopted the method's promise: see `ReentryRule.watch`. */
  isTaken?: () => boolean;
  /** Whether the request keeps the lock after the function has returned: see `RetainedLocks`. */
  retains?: boolean;
  /** Whether the function is the request handler itself, and not the wrapper that acquires its next lock. */
  isHandler?: boolean;
  requester?: Requester | undefined;
}

/** Cancels a wait when the client disconnects. An `AbortSignal` is expensive, so `goneSignal` is read only if the call has to wait. */
export interface Requester {
  /** Whether `goneSignal` is aborted. */
  readonly isGone: boolean;
  readonly goneSignal: AbortSignal;
}
