import { type ClientRequests, Code, defer, Flags, type Stat, type ZooKeeperClient } from './client';
import { hasCode, meansConnectionLoss, ZooKeeperError } from './failures';
import { type Listing, sharedInBursts } from './listings';
import type { ZooKeeperSettings } from './options';
import { isBelow, parentOf } from './paths';

type NodeSettings = Pick<ZooKeeperSettings, 'root' | 'auth'>;

const ANY_VERSION = -1;

/** An ACL that grants all permissions to clients with the same `auth` as the node's creator. */
const CREATOR_ALL = [{ perms: 31, scheme: 'auth', auth: '' }];

/** Sends a request and returns the driver's status code. `done` is called only if that code is 0. */
type Start<V extends readonly unknown[]> = (done: (code: number, message: string, ...values: V) => void) => number;

/**
 * Sends requests over one connection. Methods reject with a `ZooKeeperError`, whose code is `invalidState` if the
 * connection is closed.
 */
export class Requests {
  /** The number of requests that have ended. Read-only outside this class. */
  replies = 0;
  /** The number of requests that await their replies, except for inspections. Read-only outside this class. */
  unanswered = 0;
  /** Whether the connection is closed. Read-only outside this class. */
  isOver = false;
  /** Lists the children like `children`, but concurrent callers may share a request. */
  readonly sharedChildren = sharedInBursts((path) => this.children(path));
  readonly #requests: ClientRequests;
  readonly #listings = new Map<string, Promise<Listing>>();

  /**
   * @param onSent - called after each request
   * @param onReply - called after each reply of the server
   */
  constructor(
    private readonly client: ZooKeeperClient,
    private readonly onSent: () => void,
    private readonly onReply: () => void,
  ) {
    this.#requests = client.native ?? client;
  }

  end(): void {
    this.isOver = true;
  }

  /** Resolves with the path of the new node. If the node is sequential, the path ends with its number. */
  create(path: string, data: string, flags: number): Promise<string> {
    const start: Start<[string]> = (done) => this.#requests.a_create(path, data, flags, done);
    return this.#send('create', path, start, (created) => created);
  }

  remove(path: string): Promise<void> {
    return this.#send('delete', path, (done) => this.#requests.a_delete_(path, ANY_VERSION, done), nothing);
  }

  /** Writes to an ephemeral node of this session, and first creates the node if it is missing. */
  async writeEphemeral(path: string, settings: NodeSettings): Promise<void> {
    for (;;) {
      try {
        return await this.#send('set', path, (done) => this.#requests.a_set(path, '', ANY_VERSION, done), nothing);
      } catch (error) {
        if (!hasCode(error, Code.noNode)) throw error;
      }

      await this.makeContainers(parentOf(path), settings);
      await this.create(path, '', Flags.ephemeral).catch((error: unknown) => {
        // An earlier request created the node, or the server deleted the empty container again.
        if (!hasCode(error, Code.nodeExists) && !hasCode(error, Code.noNode)) throw error;
      });
    }
  }

  /**
   * Watches the node for one `deleted` or `changed` event.
   * Uses `get`, because `exists` would leave a watch on a missing node.
   */
  watch(path: string): Promise<void> {
    return this.#send('get', path, (done) => this.#requests.a_get(path, true, done), nothing);
  }

  /** Reads the node's data, for an inspection. */
  inspectData(path: string): Promise<string> {
    const start: Start<[Stat, Buffer | null]> = (done) => this.#requests.a_get(path, false, done);
    return this.#send('get', path, start, (_, data) => String(data ?? ''), { isInspection: true });
  }

  /** Lists the children like `children`, for an inspection. */
  inspectChildren(path: string): Promise<Listing> {
    const start: Start<[string[], Stat]> = (done) => this.#requests.a_get_children2(path, false, done);
    return this.#send('list', path, start, listingOf, { isInspection: true });
  }

  ownerOf(path: string): Promise<string> {
    const start: Start<[Stat]> = (done) => this.#requests.a_exists(path, false, done);
    return this.#send('exists', path, start, ({ ephemeralOwner }) => ephemeralOwner);
  }

  /**
   * Syncs the server with the leader, so that later reads see all transactions that were committed before this request.
   */
  sync(path: string): Promise<void> {
    return this.#send('sync', path, (done) => this.#requests.a_sync(path, done), nothing);
  }

  children(path: string, watch = false): Promise<Listing> {
    const start: Start<[string[], Stat]> = (done) => this.#requests.a_get_children2(path, watch, done);
    return this.#send('list', path, start, listingOf);
  }

  /**
   * Lists the children, and watches the list for one `child` event. Concurrent callers share a request. This is safe,
   * because a session receives responses and events in order: the response is never older than an event that a caller
   * has already received.
   */
  watchedChildren(path: string): Promise<Listing> {
    const before = this.#listings.get(path);
    if (before) return before;
    const listing = this.children(path, true).finally(() => this.#listings.delete(path));
    this.#listings.set(path, listing);
    return listing;
  }

  /**
   * Creates the node and its missing parents as containers, which the server deletes after they have been empty for a
   * while. With `auth`, only the same user can access the root and the nodes below it.
   */
  async makeContainers(path: string, settings: NodeSettings): Promise<void> {
    for (;;) {
      try {
        await this.create(path, '', Flags.container);
        if (settings.auth !== undefined && isBelow(settings.root, path)) await this.#restrict(path);
        return;
      } catch (error) {
        if (hasCode(error, Code.nodeExists)) return;
        const parent = parentOf(path);
        if (!hasCode(error, Code.noNode) || parent === '/') throw error;
        await this.makeContainers(parent, settings);
      }
    }
  }

  authenticate(auth: string): Promise<void> {
    return this.#send('authenticate', 'digest', (done) => this.client.add_auth('digest', auth, done), nothing);
  }

  #restrict(path: string): Promise<void> {
    const start: Start<[]> = (done) => this.client.a_set_acl(path, ANY_VERSION, CREATOR_ALL, done);
    return this.#send('restrict', path, start, nothing);
  }

  #send<V extends readonly unknown[], T>(
    operation: string,
    path: string,
    start: Start<V>,
    read: (...values: V) => T,
    { isInspection = false } = {},
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const fail = (code: number, message?: string): void => reject(new ZooKeeperError(code, operation, path, message));
      if (this.isOver) {
        fail(Code.invalidState);
        return;
      }

      const code = start((answer, message, ...values) => {
        this.replies++;
        defer(() => {
          if (answer === Code.ok) resolve(read(...values));
          else fail(answer, message);

          if (!isInspection) this.unanswered--;
          // A client that cannot connect fails its requests by itself.
          const isFromServer = !meansConnectionLoss(answer);
          if (isFromServer) this.onReply();
        });
      });
      if (code !== Code.ok) fail(code);
      else if (!isInspection) this.unanswered++;
      this.onSent();
    });
  }
}

const nothing = (): void => undefined;

function listingOf(names: string[], { pzxid }: Stat): Listing {
  return { names, zxid: pzxid, grants: 0 };
}
