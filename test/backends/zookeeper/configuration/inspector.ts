import { setImmediate as nextTurn } from 'node:timers/promises';
import ZooKeeper from 'zookeeper';

const { ZOO_CONTAINER, ZOO_EPHEMERAL } = ZooKeeper.constants;
const OWNER_ONLY = [{ perms: 31, scheme: 'auth', auth: '' }];

/** A plain ZooKeeper client with which tests read and change nodes. */
export class Inspector {
  private constructor(private readonly client: ZooKeeper) {}

  /** @param auth - `user:password`. Default: no authentication. */
  static async open(connect: string, auth?: string): Promise<Inspector> {
    const client = new ZooKeeper({ connect, timeout: 30_000, debug_level: 0 });
    const inspector = new Inspector(client);
    const connected = new Promise((resolve) => client.once('connect', resolve));
    client.init({});
    if (auth !== undefined) client.add_auth('digest', auth, () => undefined); // not awaited: the client sends it before later requests
    await inspector.after(connected);
    return inspector;
  }

  async children(path: string): Promise<string[]> {
    const names = await this.after(this.client.get_children(path, false));
    return names.sort();
  }

  async data(path: string): Promise<string> {
    const [, data] = (await this.after(this.client.get(path, false))) as [unknown, Buffer];
    return data.toString();
  }

  /** Creates a persistent node, or with `isEphemeral` a node that is deleted when this client's session ends. */
  async create(path: string, isEphemeral = false): Promise<void> {
    await this.after(this.client.create(path, '', isEphemeral ? ZOO_EPHEMERAL : 0));
  }

  /** Creates a node that only this client's user may access. */
  async createOwned(path: string): Promise<void> {
    await this.after(this.client.create(path, '', ZOO_CONTAINER));
    const isRestricted = new Promise<boolean>((resolve) => {
      this.client.a_set_acl(path, -1, OWNER_ONLY, (code: number) => resolve(code === 0));
    });
    if (!(await this.after(isRestricted))) throw new Error(`The node "${path}" could not be restricted`);
  }

  async remove(path: string): Promise<void> {
    await this.after(this.client.delete_(path, -1));
  }

  close(): void {
    this.client.close();
  }

  /**
   * Awaits a reply, and then the next turn of the event loop. The native client invokes callbacks in the middle of its own work,
   * and no other client may be used until that work is done.
   */
  private async after<T>(answer: Promise<T>): Promise<T> {
    try {
      return await answer;
    } finally {
      await nextTurn();
    }
  }
}
