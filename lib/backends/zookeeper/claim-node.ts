import { Code, Flags } from './client';
import { namesOf, prefixOf } from './contenders';
import { hasCode, type ZooKeeperError } from './failures';
import type { Listing } from './listings';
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

/** The ephemeral sequential node of a lock request (`Claim`). The server deletes it when its session ends. */
export class ClaimNode {
  /** Whether a create request was sent but not confirmed, so the node may exist. */
  isUnconfirmed = false;

  /**
   * @param lockPath - the parent of all claims' nodes for the lock
   * @param id - included in the node's name, so that the node can be found if the create response is lost
   * @param name - the node's name, or `undefined` until it is known
   */
  constructor(
    private readonly store: NodeContext,
    readonly session: Session,
    private readonly lockPath: string,
    private readonly id: string,
    public name?: string,
  ) {}

  get path(): string {
    return join(this.lockPath, this.name!);
  }

  /**
   * Creates the node, unless an unconfirmed request already did, and lists the lock's children in the same round trip.
   *
   * @throws ZooKeeperError
   */
  async create(tag: string, label: string | undefined, throwIfSettled: () => void): Promise<Listing> {
    const { lockPath, store } = this;
    const { requests } = this.session;

    const found = this.isUnconfirmed ? await this.find() : undefined;
    if (found) return this.#cancelOthers(found);

    for (;;) {
      throwIfSettled();

      // A session's requests run in order, so a new key costs no further round trip.
      // With `auth`, the node must first be restricted.
      if (store.settings.auth === undefined && store.isNew(lockPath)) {
        // The next request fails too if the node is needed.
        requests.create(lockPath, '', Flags.container).catch(() => undefined);
      }

      this.isUnconfirmed = true;
      const path = join(lockPath, prefixOf(this.id) + tag);
      const creating = requests.create(path, label ?? '', Flags.ephemeralSequential);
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
    try {
      await requests.sync(this.lockPath);
      const listing = await requests.sharedChildren(this.lockPath);
      await this.#useFirst(this.#namesIn(listing));
      if (this.name !== undefined) return listing;
    } catch (error) {
      if (!hasCode(error, Code.noNode)) throw error;
    }

    this.isUnconfirmed = false;
    return undefined;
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
      const duplicate = new ClaimNode(this.store, this.session, this.lockPath, this.id, name);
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
    this.name = undefined;

    for (const name of names) {
      const owner = await requests.ownerOf(join(this.lockPath, name)).catch((error: unknown) => {
        if (!hasCode(error, Code.noNode)) throw error;
      });
      if (owner === this.session.id) {
        this.name = name;
        break;
      }
    }

    this.isUnconfirmed = false;
  }

  #namesIn({ names }: Listing): readonly string[] {
    return namesOf(this.id, names, this.store.settings.recipe);
  }
}
