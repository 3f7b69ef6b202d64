import { randomInt } from 'node:crypto';
import { systemClock } from '../../../../core/runtime/clock';
import { messageOf } from '../../../kit/unavailable';
import { type OwnRedisClient, type RedisClusterClient, retryStrategy } from '../client';
import { connectTimeoutAfter } from '../connect-timeout';
import { type ClusterClient, connected, copyOf, discoveryClientOf, type SingleClient } from './clients';
import { NodeRedisCommands, NodeRedisConnection } from './connection';

/** How many times a command may be redirected before it fails. */
const MAX_REDIRECTIONS = 5;

/**
 * Manages the connections to the nodes of a Cluster. node-redis is only used to discover the nodes, because node-redis
 * 5 ignores failovers, and no node-redis version replaces an unresponsive connection.
 */
export class NodeRedisCluster extends NodeRedisCommands implements RedisClusterClient, OwnRedisClient {
  readonly isCluster = true;
  status = 'connecting';
  readonly #nodes = new Map<string, NodeRedisConnection>();
  /** The address of each slot's node. */
  #slots: string[] = [];
  #discoveryClient: ClusterClient;
  #refreshing: Promise<void> | undefined;
  #attempts = 0;

  constructor(
    private readonly client: ClusterClient,
    private readonly keyPrefix: string,
    private readonly timeout: number,
  ) {
    super();
    this.#discoveryClient = discoveryClientOf(client, timeout);
    void this.connect();
  }

  /** Discovers the nodes. Never rejects. */
  connect(): Promise<void> {
    this.#refreshing ??= this.#refresh().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  nodes(): NodeRedisConnection[] {
    return [...this.#nodes.values()];
  }

  call(command: readonly unknown[]): Promise<unknown> {
    const isScript = String(command[0]).startsWith('eval');
    return isScript ? this.#onNodeOf(command, (node) => node.call(command)) : this.#anyNode().call(command);
  }

  pipeline(commands: unknown[][]): { exec(): Promise<[null, unknown][]> } {
    return { exec: () => this.#onNodeOf(commands[0]!, (node) => node.pipeline(commands).exec()) };
  }

  /**
   * Opens a connection for notifications. Any node will do, since a Cluster forwards published messages to all nodes.
   */
  duplicate(): NodeRedisConnection {
    return new NodeRedisConnection(() => Promise.resolve(this.#anyNode().copy()), '');
  }

  subscribe(): never {
    throw new Error('Subscribe on a duplicate');
  }

  disconnect(): void {
    this.status = 'end';
    for (const node of this.#nodes.values()) node.disconnect();
  }

  async #refresh(): Promise<void> {
    try {
      // node-redis only discovers the nodes when it connects.
      if (this.#discoveryClient.isOpen) this.#discoveryClient.destroy();
      if (this.#attempts > 0) {
        this.#discoveryClient = discoveryClientOf(this.client, connectTimeoutAfter(this.#attempts, this.timeout));
      }
      await connected(this.#discoveryClient);
      if (this.#isClosed) return;

      this.#attempts = 0;
      this.#adoptDiscoveredNodes();

      if (this.status === 'ready') return;
      this.status = 'ready';
      this.emit('ready');
    } catch (error) {
      if (this.#isClosed) return;
      this.emit('error', error);
      if (this.status === 'ready') return; // the next lost connection triggers another refresh

      const retry = (): void => {
        if (!this.#isClosed) void this.connect();
      };
      this.#attempts++;
      systemClock.setTimeout(retry, retryStrategy(this.#attempts)).unref?.();
    }
  }

  /** Updates the slots, connects to new primaries, and disconnects from nodes that are no longer primaries. */
  #adoptDiscoveredNodes(): void {
    this.#slots = this.#discoveryClient.slots.map(({ master }) => master.address);

    const addresses = new Set(this.#discoveryClient.masters.map(({ address }) => address));
    for (const address of addresses) this.#node(address);

    for (const [address, node] of this.#nodes) {
      if (addresses.has(address)) continue;
      this.#nodes.delete(address);
      node.disconnect();
    }
  }

  get #isClosed(): boolean {
    return this.status === 'end';
  }

  #node(address: string): NodeRedisConnection {
    const known = this.#nodes.get(address);
    if (known) return known;

    const source = async (last: SingleClient | undefined, failures: number): Promise<SingleClient> => {
      const original = last ?? (await this.#clientFor(address));
      return copyOf(original, { connectTimeout: connectTimeoutAfter(failures, this.timeout) });
    };
    const node = new NodeRedisConnection(source, this.keyPrefix);
    node.on('error', (error) => this.emit('error', error));
    node.on('close', () => {
      this.emit('-node');
      void this.connect(); // another node may have replaced this node
    });

    this.#nodes.set(address, node);
    return node;
  }

  #anyNode(): NodeRedisConnection {
    const nodes = this.nodes();
    const ready = nodes.filter(({ status }) => status === 'ready');
    const choice = ready.length > 0 ? ready : nodes;
    return choice[randomInt(choice.length)]!;
  }

  /**
   * Lets node-redis create a node's client, since it knows the password and how to map the Cluster's
   * internal addresses.
   */
  async #clientFor(address: string): Promise<SingleClient> {
    const [, host, port] = /^(.*):(\d+)$/.exec(address)!;
    const client = await this.#discoveryClient.nodeClient({ address, host: host!, port: Number(port) });
    client.destroy();
    return client;
  }

  /** Runs a script on the node of its first key, and follows redirections. */
  async #onNodeOf<T>(script: readonly unknown[], run: (node: NodeRedisConnection) => Promise<T>): Promise<T> {
    const slot = slotOf(`${this.keyPrefix}${String(script[3])}`);
    const address = this.#slots[slot];
    let node = address === undefined ? this.#anyNode() : this.#node(address);

    for (let redirections = 0; ; redirections++) {
      try {
        return await run(node);
      } catch (error) {
        const [, kind, other] = /^(MOVED|ASK) \d+ (\S+)/.exec(messageOf(error)) ?? [];
        if (other === undefined) throw error;
        if (redirections === MAX_REDIRECTIONS) throw new Error(`Too many Cluster redirections: ${messageOf(error)}`);

        node = this.#node(other);
        if (kind === 'ASK') {
          node.call(['asking']).catch(() => undefined); // ASKING applies to the next command only
        } else {
          this.#slots[slot] = other;
          void this.connect();
        }
      }
    }
  }
}

/**
 * Computes a key's slot as the Redis Cluster specification defines it: the CRC16 of the hash tag, or else of
 * the whole key.
 */
function slotOf(key: string): number {
  const tag = /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key;
  let crc = 0;
  for (const byte of Buffer.from(tag)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) {
      crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1;
    }
  }
  return crc & 0x3fff;
}
