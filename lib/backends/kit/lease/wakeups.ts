/** How many marked claims a release names: the first one takes the lock, and the others step in if it does not. */
export const NAMED = 3;

/** @param next - the first marked claims in their order, if the notification names them */
export type Wake = (next?: readonly string[]) => void;

/** Notifies waiters for a lease when the lock may be free. */
export interface Wakeups {
  /** Whether the database notifies waiters of a release. Otherwise they have to poll. */
  readonly hasNotifications: boolean;
  /** Calls `wake` when the lock may be free, or a notification may have been missed. Returns a function that stops it. */
  listen(row: string, wake: Wake): () => void;
  close(): Promise<void>;
}

/** For databases without notifications. */
export const noWakeups: Wakeups = {
  hasNotifications: false,
  listen: () => () => undefined,
  close: () => Promise.resolve(),
};
