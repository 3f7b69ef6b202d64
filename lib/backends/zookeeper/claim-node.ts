import { nextIteration } from '../../core/runtime/next-iteration';
import { Code, Flags } from './client';
import { namesOf, prefixOf } from './contenders';
import { hasCode, sessionFull, type ZooKeeperError } from './failures';
import type { Listing } from './listings';
import { type BudgetedNode, sizeOf } from './node-budget';
import type { ZooKeeperSettings } from './options';
import { join } from './paths';
import type { Session } from './session';

/** The parts of `ZooKeeperStore` that a claim's node uses. */
export interface NodeContext {
  readonly settings: ZooKeeperSettings;
  /** Returns `false` if this process has recently used the lock, whose node then probably exists. */
  isNew(lockPath: string): boolean;
  /** Deletes the node in the background. */
  cancel(node: ClaimNode): void;
}

/** The parts of a node's path, except for its sequence number. */
interface NodeAddress {
  /** The parent of all claims' nodes for the lock. */
  readonly lockPath: string;
  /** Included in the node's name, so that the node can be found if the create response is lost. */
  readonly id: string;
  /** See `tagOf`. */
  readonly tag: string;
}

/** The ephemeral sequential node of a lock request (`Claim`). The server deletes it when its session ends. */
export class ClaimNode implements BudgetedNode {
  /** Whether a create request was sent but not confirmed, so the node may exist. */
  isUnconfirmed = false;
  readonly size: number;
  /** The path to which the server appends the sequence number. */
  readonly #requestedPath: string;

  /** @param name - the node's name, or `undefined` until it is known */
  constructor(
    private readonly store: NodeContext,
    readonly session: Session,
    private readonly address: NodeAddress,
    public name?: string,
  ) {
    this.#requestedPath = join(address.lockPath, prefixOf(address.id) + address.tag);
    this.size = sizeOf(store.settings.chroot + this.#requestedPath);
  }

  get path(): string {
    return join(this.address.lockPath, this.name!);
  }

  /**
   * Creates the node, unless an unconfirmed request already did, and lists the lock's children in the same round trip.
   *
   * @throws LockUnavailableError if the node does not fit the session's budget
   * @throws ZooKeeperError
   */
  async create(label: string | undefined, throwIfSettled: () => void): Promise<Listing> {
    const { store } = this;
    const { lockPath } = this.address;
    const { budget, requests } = this.session;

    const found = this.isUnconfirmed ? await this.find() : undefined;
    if (found) return this.#cancelOthers(found);

    if (!budget.hasRoomFor(this)) return this.#refuse();
    budget.add(this);

    for (;;) {
      throwIfSettled();

      // A session's requests run in order, so a new key costs no further round trip.
      // With `auth`, the node must first be restricted, which takes three more round trips.
      if (store.settings.auth === undefined && store.isNew(lockPath)) {
        // The next request fails too if the node is needed.
        requests.create(lockPath, '', Flags.container).catch(() => undefined);
      }

      this.isUnconfirmed = true;
      const creating = requests.create(this.#requestedPath, label ?? '', Flags.ephemeralSequential);
      const listing = requests.sharedChildren(lockPath);
      listing.catch(() => undefined); // awaited below, unless the creation fails too

      try {
        const created = await creating;
        this.name = created.slice(created.lastIndexOf('/') + 1);
        this.isUnconfirmed = false;
      } catch (error) {
        this.isUnconfirmed = (error as ZooKeeperError).isConnectionLoss;
        if (!hasCode(error, Code.noNode)) throw error;
        await requests.makeContainers(lockPath, store.settings);
        continue;
      }

      return this.#cancelOthers(await listing);
    }
  }

  /**
   * Looks for the node after a lost create response. Resolves with the listing that contains it, or `undefined`.
   *
   * @throws ZooKeeperError
   */
  async find(): Promise<Listing | undefined> {
    const { requests } = this.session;
    const { lockPath } = this.address;
    try {
      await requests.sync(lockPath);
      const listing = await requests.sharedChildren(lockPath);
      await this.#useFirst(this.#namesIn(listing));
      if (this.name !== undefined) return listing;
    } catch (error) {
      if (!hasCode(error, Code.noNode)) throw error;
    }

    this.isUnconfirmed = false;
    return undefined;
  }

  /**
   * Deletes the node, whose name must be known.
   *
   * @throws ZooKeeperError
   */
  async remove(): Promise<void> {
    const { budget, requests } = this.session;
    budget.retire(this);

    try {
      await requests.remove(this.path);
      budget.delete(this);
    } catch (error) {
      if (hasCode(error, Code.noNode)) budget.delete(this);
      throw error;
    }
  }

  /** Rejects in the next event loop iteration, or a caller's retry loop would block the replies that make room. */
  async #refuse(): Promise<never> {
    const error = sessionFull(this.session.budget.count);
    await nextIteration();
    throw error;
  }

  /**
   * Keeps the lock request's first node and deletes duplicates, caused by lost responses or by a holder requesting
   * its lock again.
   */
  async #cancelOthers(listing: Listing): Promise<Listing> {
    const names = this.#namesIn(listing);
    if (names.length > 1) await this.#useFirst(names);

    for (const name of names) {
      if (name === this.name) continue;
      const duplicate = new ClaimNode(this.store, this.session, this.address, name);
      this.session.budget.add(duplicate);
      this.store.cancel(duplicate);
    }
    return listing;
  }

  /**
   * Sets `name` to the first of these nodes that this session owns.
   * Ignores nodes of an earlier session, which are about to be deleted.
   */
  async #useFirst(names: readonly string[]): Promise<void> {
    const { requests } = this.session;
    // If a request fails, the claim keeps its name. Otherwise, it would create a further node that no budget counts.
    let first: string | undefined;

    for (const name of names) {
      const owner = await requests.ownerOf(join(this.address.lockPath, name)).catch((error: unknown) => {
        if (!hasCode(error, Code.noNode)) throw error;
      });
      if (owner === this.session.id) {
        first = name;
        break;
      }
    }

    this.name = first;
    this.isUnconfirmed = false;
  }

  #namesIn({ names }: Listing): readonly string[] {
    return namesOf(this.address.id, names, this.store.settings.recipe);
  }
}
