import { randomInt } from 'node:crypto';
import { systemClock } from '../../../../core/runtime/clock';
import { messageOf } from '../../../kit/unavailable';
import { type OwnRedisClient, type RedisClusterClient, retryStrategy } from '../client';
import { patienceAfter } from '../connect-timeout';
import { type ClusterClient, connected, copyOf, mapOf, type SingleClient } from './clients';
import { NodeRedisCommands, NodeRedisConnection } from './connection';

/** How often a command is redirected before it fails. */
const MAX_REDIRECTIONS = 5;

/** The nodes of a Cluster. node-redis only finds them: version 5 ignores failovers, and none replaces a silent connection. */
export class NodeRedisCluster extends NodeRedisCommands implements RedisClusterClient, OwnRedisClient {
  readonly isCluster = true;
  status = 'connecting';
  readonly #nodes = new Map<string, NodeRedisConnection>();
  /** The address of each slot's node. */
  #slots: string[] = [];
  #map: ClusterClient;
  #refreshing: Promise<void> | undefined;
  #tries = 0;

  constructor(
    private readonly client: ClusterClient,
    private readonly keyPrefix: string,
    private readonly timeout: number,
  ) {
    super();
    this.#map = mapOf(client, timeout);
    void this.connect();
  }

  /** Finds the nodes. Never rejects. */
  connect(): Promise<void> {
    return (this.#refreshing ??= this.#refresh().finally(() => (this.#refreshing = undefined)));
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

  /** One connection to any node, for notifications: each node forwards them to all others. */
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
      if (this.#map.isOpen) this.#map.destroy(); // it only finds the nodes when it connects
      if (this.#tries > 0) this.#map = mapOf(this.client, patienceAfter(this.#tries, this.timeout));
      await connected(this.#map);
      if (this.#isClosed) return;
      this.#tries = 0;
      this.#slots = this.#map.slots.map(({ master }) => master.address);
      const addresses = new Set(this.#map.masters.map(({ address }) => address));
      for (const address of addresses) this.#node(address);
      for (const [address, node] of this.#nodes) {
        if (addresses.has(address)) continue;
        this.#nodes.delete(address);
        node.disconnect();
      }
      if (this.status === 'ready') return;
      this.status = 'ready';
      this.emit('ready');
    } catch (error) {
      if (this.#isClosed) return;
      this.emit('error', error);
      if (this.status === 'ready') return; // the next lost connection retries
      systemClock.setTimeout(() => this.#isClosed || void this.connect(), retryStrategy(++this.#tries)).unref?.();
    }
  }

  get #isClosed(): boolean {
    return this.status === 'end';
  }

  #node(address: string): NodeRedisConnection {
    const known = this.#nodes.get(address);
    if (known) return known;
    const source = async (client: SingleClient | undefined, failures: number): Promise<SingleClient> =>
      copyOf(client ?? (await this.#clientFor(address)), { connectTimeout: patienceAfter(failures, this.timeout) });
    const node = new NodeRedisConnection(source, this.keyPrefix);
    node.on('error', (error) => this.emit('error', error));
    node.on('close', () => {
      this.emit('-node');
      void this.connect(); // another node may have replaced it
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

  /** node-redis knows the password, and how to reach an address that is internal to the Cluster. */
  async #clientFor(address: string): Promise<SingleClient> {
    const [, host, port] = /^(.*):(\d+)$/.exec(address)!;
    const client = await this.#map.nodeClient({ address, host: host!, port: Number(port) });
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
          node.call(['asking']).catch(() => undefined); // for the next command only
        } else {
          this.#slots[slot] = other;
          void this.connect();
        }
      }
    }
  }
}

/** The slot of a key: the CRC16 of its hash tag, if any, as the specification of Redis Cluster defines it. */
function slotOf(key: string): number {
  const tag = /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key;
  let crc = 0;
  for (const byte of Buffer.from(tag)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1;
  }
  return crc & 0x3fff;
}
