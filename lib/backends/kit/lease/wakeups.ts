/**
 * How many waiting writers a release notification lists.
 * The first acquires the lock, and the rest are fallbacks in case it does not.
 */
export const NOTIFIED_WAITERS = 3;

/**
 * Wakes a row's waiters.
 *
 * @param next - the IDs of the first waiting writers in queue order, if the notification lists them
 */
export type Wake = (next?: readonly string[]) => void;

/** Notifies waiters for a lease when the lock may be free. */
export interface Wakeups {
  /** Whether the database notifies waiters of a release. Otherwise they have to poll. */
  readonly hasNotifications: boolean;
  /**
   * Whether a release names the next waiters. Also true before the first wait, unless notifications are known to fail.
   */
  readonly namesWaiters?: boolean;
  /** Whether each release costs every listening process a request. Waiters far back in the line then do not listen. */
  readonly isCostly?: boolean;
  /**
   * Calls `wake` when the lock may be free, or a notification may have been missed.
   * Returns a function that unsubscribes.
   */
  listen(row: string, wake: Wake): () => void;
  close(): Promise<void>;
}

/** A no-op implementation for databases without notifications. */
export const noWakeups: Wakeups = {
  hasNotifications: false,
  listen: () => () => undefined,
  close: () => Promise.resolve(),
};
