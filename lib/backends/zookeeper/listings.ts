/** The children of a node. */
export interface Listing {
  readonly names: readonly string[];
  /** The ID (zxid) of the transaction that last created or deleted a child. */
  readonly zxid: number;
  /** How many claims this listing has granted the lock to. */
  grants: number;
}

/**
 * How many concurrent callers of one path get a request of their own. Sharing a request can cost a further round trip.
 */
const MAX_UNSHARED = 8;

interface Pending {
  callers: number;
  /** The latest request. */
  last?: Promise<Listing>;
  /** The shared request that is sent when `last` has ended. */
  next?: Promise<Listing> | undefined;
}

/**
 * Wraps `list`, so that a burst of callers shares a few requests. Each reply names the nodes of all callers, so
 * separate requests would cost quadratic time, and delay the session's heartbeats. A caller only gets a listing that is
 * requested after its call. A session's requests run in order, so that listing contains the node that the caller has
 * just requested.
 */
export function sharedInBursts(list: (path: string) => Promise<Listing>): (path: string) => Promise<Listing> {
  const paths = new Map<string, Pending>();
  return (path) => {
    const pending = paths.getOrInsert(path, { callers: 0 });

    const send = (): Promise<Listing> => {
      pending.last = list(path);
      return pending.last;
    };
    const sendNext = (): Promise<Listing> => {
      pending.next = undefined;
      return send();
    };

    pending.callers++;
    let listing: Promise<Listing>;
    if (pending.callers <= MAX_UNSHARED) {
      listing = send();
    } else {
      pending.next ??= pending.last!.then(sendNext, sendNext);
      listing = pending.next;
    }

    return listing.finally(() => {
      pending.callers--;
      if (pending.callers === 0) paths.delete(path);
    });
  };
}
