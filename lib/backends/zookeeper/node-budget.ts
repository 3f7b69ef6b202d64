// When a session ends, the servers log the paths of all its nodes in one entry. By default, they cannot read an entry
// of more than 2,097,150 bytes (twice `jute.maxbuffer`), and then fail to restart (ZOOKEEPER-4306). In an ensemble,
// such an entry also disrupts the running servers at once.
// A node therefore counts from its create request until it is known not to exist. A claim is checked when it
// arrives, and again when it leaves the backlog. It takes no bytes in the backlog, so a burst of short calls can have
// more keys than the budget.

/** The limit for the nodes of holders and waiters, in bytes. */
const MAX_IN_USE = 1_400_000;
/**
 * The limit that includes the nodes being deleted, in bytes. It is higher because callers do not wait for a release,
 * and their next call must not be refused for a lock that has ended. The rest of the log entry is left for the
 * heartbeat node, and for duplicates that no listing has shown yet.
 */
const MAX_EXISTING = 1_800_000;
/** The bytes that a node needs beyond its requested path: 10 for its sequence number, and 4 for the path's length. */
const OVERHEAD = 14;

export interface BudgetedNode {
  /** The result of `sizeOf`. */
  readonly size: number;
}

/** Returns the bytes of a sequential node in the log entry. @param path - the requested path, including the chroot */
export function sizeOf(path: string): number {
  return Buffer.byteLength(path) + OVERHEAD;
}

/** Limits the total size of a session's nodes. Counting a node twice, or deleting it twice, has no effect. */
export class NodeBudget {
  readonly #inUse = new NodeSet();
  readonly #existing = new NodeSet();

  /** The number of nodes that may exist. */
  get count(): number {
    return this.#existing.nodes.size;
  }

  hasRoomFor(node: BudgetedNode): boolean {
    if (this.#existing.nodes.has(node)) return true;

    const fitsInUse = this.#inUse.bytes + node.size <= MAX_IN_USE;
    const fitsExisting = this.#existing.bytes + node.size <= MAX_EXISTING;
    return fitsInUse && fitsExisting;
  }

  add(node: BudgetedNode): void {
    this.#inUse.add(node);
    this.#existing.add(node);
  }

  /** Notes that the node's deletion has begun. */
  retire(node: BudgetedNode): void {
    this.#inUse.delete(node);
  }

  /** Stops counting a node that is known not to exist. */
  delete(node: BudgetedNode): void {
    this.#inUse.delete(node);
    this.#existing.delete(node);
  }
}

class NodeSet {
  readonly nodes = new Set<BudgetedNode>();
  bytes = 0;

  add(node: BudgetedNode): void {
    if (this.nodes.has(node)) return;
    this.nodes.add(node);
    this.bytes += node.size;
  }

  delete(node: BudgetedNode): void {
    const wasCounted = this.nodes.delete(node);
    if (wasCounted) this.bytes -= node.size;
  }
}
