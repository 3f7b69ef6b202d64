import type { Host } from './network';
import { type RedisServer, startRedis } from './redis';
import { until } from './until';

/** The name of the monitored primary, as in `new Redis({ name: NAME, sentinels })`. */
const NAME = 'nestlock';

export interface SentinelOptions {
  /** Additional lines for each redis.conf. By default, a primary without replicas rejects writes. */
  readonly conf?: readonly string[];
  /** How long a server may be unresponsive before it counts as down, in ms. Default: 30,000, so that a busy machine causes no failover. */
  readonly downAfter?: number;
  /** Three hosts, each of which runs one Redis server and one Sentinel. Default: this machine. */
  readonly hosts?: readonly Host[];
}

/** Starts a primary with two replicas, and three Sentinels that watch them. */
export async function startSentinel(options: SentinelOptions = {}): Promise<SentinelGroup> {
  const { downAfter = 30_000, hosts = [] } = options;
  const conf = ['min-replicas-to-write 1', ...(options.conf ?? [])];
  const started: RedisServer[] = [];
  const start = async (...options: Parameters<typeof startRedis>): Promise<RedisServer> => {
    const server = await startRedis(...options);
    started.push(server);
    return server;
  };
  try {
    const primary = await start({ conf, on: hosts[0] });
    const { host, port } = primary;
    const replicas = await all(2, (i) => start({ conf: [...conf, `replicaof ${host} ${port}`], on: hosts[i + 1] }));
    const nodes = [primary, ...replicas];
    // Wait for the replicas before starting the Sentinels, which discover the replicas by asking the primary.
    await until('replicas in sync', async () => (await primary.countReplicas()) === replicas.length);
    const watch = [
      `sentinel monitor ${NAME} ${host} ${port} 2`,
      `sentinel down-after-milliseconds ${NAME} ${downAfter}`,
      `sentinel failover-timeout ${NAME} 2000`,
    ];
    const sentinels = await all(3, (i) => start({ sentinel: true, conf: watch, on: hosts[i] }));
    const group = new SentinelGroup(nodes, sentinels);
    await until('Sentinels that know everybody', () => group.isComplete());
    return group;
  } catch (error) {
    await Promise.all(started.map((server) => server.stop()));
    throw error;
  }
}

export class SentinelGroup {
  readonly name = NAME;

  constructor(
    /** The initial primary, followed by its replicas. */
    readonly nodes: readonly RedisServer[],
    readonly sentinels: readonly RedisServer[],
  ) {}

  /** Returns the primary, or undefined if the Sentinels disagree. */
  async primary(): Promise<RedisServer | undefined> {
    const ports = await Promise.all(this.sentinels.map(async (each) => (await stateOf(each)).get('port')));
    return this.nodes.find(({ port }) => ports.every((each) => each === String(port)));
  }

  /** Triggers a manual failover. Resolves with the new primary as soon as all Sentinels report it. */
  async failover(): Promise<RedisServer> {
    const before = await this.knownPrimary();
    const [sentinel] = this.sentinels;
    await until('a Sentinel that starts the failover', () => sentinel!.command('sentinel', 'failover', NAME));
    return this.successorOf(before);
  }

  /** Kills the primary. Resolves with the new primary as soon as all Sentinels report it. */
  async killPrimary(): Promise<RedisServer> {
    const before = await this.knownPrimary();
    await this.setDownAfter(500);
    await before.kill();
    return this.successorOf(before);
  }

  /** Sets `down-after-milliseconds` on all Sentinels. */
  async setDownAfter(ms: number): Promise<void> {
    await Promise.all(
      this.sentinels.map((each) => each.command('sentinel', 'set', NAME, 'down-after-milliseconds', ms)),
    );
  }

  async stop(): Promise<void> {
    await Promise.all([...this.sentinels, ...this.nodes].map((server) => server.stop()));
  }

  /** @internal Returns whether every Sentinel has discovered all replicas and all other Sentinels. */
  async isComplete(): Promise<boolean> {
    const states = await Promise.all(this.sentinels.map(stateOf));
    const others = (known: string, all: readonly unknown[]): boolean =>
      states.every((state) => state.get(known) === String(all.length - 1));
    return others('num-slaves', this.nodes) && others('num-other-sentinels', this.sentinels);
  }

  private knownPrimary(): Promise<RedisServer> {
    return until('a primary that all Sentinels know', () => this.primary());
  }

  private successorOf(before: RedisServer): Promise<RedisServer> {
    return until('a new primary', async () => {
      const primary = await this.primary();
      if (!primary || primary === before) return undefined;
      const [role] = (await primary.command('role')) as [string];
      return role === 'master' && primary;
    });
  }
}

/** Returns the fields that a Sentinel reports about the primary. */
async function stateOf(sentinel: RedisServer): Promise<ReadonlyMap<string, string>> {
  const list = (await sentinel.command('sentinel', 'master', NAME)) as string[];
  return new Map(list.flatMap((name, i) => (i % 2 === 0 ? [[name, list[i + 1]!]] : [])));
}

function all<T>(count: number, start: (i: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, i) => start(i)));
}
