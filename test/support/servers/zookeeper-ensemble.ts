import type { Host } from './network';
import { freePorts, HOST } from './ports';
import { TcpProxy } from './proxy';
import { withFreePorts } from './server';
import { until } from './until';
import { javaWithZooKeeper, type ZooKeeperOptions, ZooKeeperServer } from './zookeeper';

export interface EnsembleOptions extends Omit<ZooKeeperOptions, 'myid' | 'on'> {
  /** How many ticks a follower and its leader wait for each other before they disconnect. Default: 50. */
  readonly syncLimit?: number;
  /** Enables `isolate`, by routing the traffic between the servers through proxies in this process. Default: true without `hosts`. */
  readonly isolable?: boolean;
  /** Three hosts, one per server. Default: this machine. With hosts, partition their network instead of calling `isolate`. */
  readonly hosts?: readonly Host[];
}

/** The ports on which a server listens to its peers. */
interface Ports {
  readonly quorum: number;
  readonly election: number;
}

/** The proxies for the connections from one server to another. The sender's configuration lists their ports as the peer's ports. */
interface Wire {
  readonly from: ZooKeeperServer;
  readonly to: ZooKeeperServer;
  readonly proxies: readonly TcpProxy[];
}

const IDS = [1, 2, 3] as const;
const PAIRS = IDS.flatMap((from) => IDS.filter((to) => to !== from).map((to) => [from, to] as const));

/** Starts three servers, which elect a leader. */
export async function startZooKeeperEnsemble(options: EnsembleOptions = {}): Promise<ZooKeeperEnsemble> {
  const java = await javaWithZooKeeper();
  return withFreePorts(async () => {
    const ensemble = await prepare(options, java);
    try {
      await ensemble.start();
      return ensemble;
    } catch (error) {
      await ensemble.stop();
      throw error;
    }
  });
}

export class ZooKeeperEnsemble {
  readonly connectString: string;
  private readonly isolated = new Set<ZooKeeperServer>();

  constructor(
    readonly servers: readonly ZooKeeperServer[],
    private readonly wires: readonly Wire[],
  ) {
    this.connectString = servers.map((server) => server.connectString).join(',');
  }

  async start(): Promise<void> {
    await Promise.all(this.wires.flatMap(({ proxies }) => proxies.map((proxy) => proxy.restore())));
    await Promise.all(this.servers.map((server) => server.start()));
  }

  /** Waits until one of the servers that are not isolated is the leader, and returns that server. */
  leader(): Promise<ZooKeeperServer> {
    return until('a leader', async () => (await this.inMode('leader'))[0]);
  }

  /** Waits until at least one of the servers that are not isolated is a follower, and returns those followers. */
  followers(): Promise<readonly ZooKeeperServer[]> {
    return until('a follower', async () => {
      const followers = await this.inMode('follower');
      return followers.length > 0 && followers;
    });
  }

  /** Silently partitions a server from its peers: their traffic is buffered until `heal`. Clients can still reach the server. */
  isolate(server: ZooKeeperServer): void {
    if (this.wires.length === 0) throw new Error('this ensemble was started with { isolable: false }');
    this.isolated.add(server);
    for (const wire of this.wires.filter((each) => this.isCut(each))) {
      for (const proxy of wire.proxies) proxy.hold('both');
    }
  }

  /** Ends the partition and delivers the buffered traffic. The server may need a moment before it serves requests again. */
  async heal(server: ZooKeeperServer): Promise<void> {
    this.isolated.delete(server);
    const whole = this.wires.filter((wire) => !this.isCut(wire));
    await Promise.all(whole.flatMap(({ proxies }) => proxies.map((proxy) => proxy.restore())));
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()));
    await Promise.all(this.wires.flatMap(({ proxies }) => proxies.map((proxy) => proxy.close())));
  }

  private isCut({ from, to }: Wire): boolean {
    return this.isolated.has(from) || this.isolated.has(to);
  }

  private async inMode(mode: string): Promise<ZooKeeperServer[]> {
    const servers = this.servers.filter((server) => server.running && !this.isolated.has(server));
    const modes = await Promise.all(servers.map((server) => server.mode().catch(() => undefined)));
    return servers.filter((_, i) => modes[i] === mode);
  }
}

async function prepare(
  { syncLimit = 50, hosts = [], isolable = hosts.length === 0, ...options }: EnsembleOptions,
  java: readonly string[],
): Promise<ZooKeeperEnsemble> {
  const ports = await freePorts(3 * IDS.length + 2 * PAIRS.length);
  const take = (): Ports => ({ quorum: ports.pop()!, election: ports.pop()! });
  const own = new Map(IDS.map((id) => [id, take()]));
  const proxyPorts = new Map(PAIRS.map(([from, to]) => [`${from}-${to}`, take()]));

  const servers = new Map(
    IDS.map((id, i) => {
      const peers = IDS.map((each, peer) => {
        const { quorum, election } = each === id || !isolable ? own.get(each)! : proxyPorts.get(`${id}-${each}`)!;
        return `server.${each}=${hosts[peer]?.address ?? HOST}:${quorum}:${election}`;
      });
      // Set `initLimit`, the timeout of a follower's initial synchronization, high enough for a busy machine. No test depends on it.
      const conf = [...peers, 'initLimit=100', `syncLimit=${syncLimit}`, ...(options.conf ?? [])];
      return [id, new ZooKeeperServer(ports.pop()!, { ...options, conf, myid: id, on: hosts[i] }, java)];
    }),
  );

  const wires = (isolable ? PAIRS : []).map(([from, to]): Wire => {
    const { quorum, election } = proxyPorts.get(`${from}-${to}`)!;
    // Rewrite the election port that `from` announces to the port of the proxy for the opposite direction. A server closes an election
    // connection from a peer with a lower id and connects back to the announced address, which would otherwise bypass the proxies.
    const back = proxyPorts.get(`${to}-${from}`)!;
    const rewrite = (request: Buffer): Buffer => replacePort(request, own.get(from)!.election, back.election);
    const proxies = [
      // With `patience`, the proxy keeps a follower's connection open until the leader listens. Otherwise the proxy would accept and then
      // close the connection, and a follower retries only connections that are refused.
      new TcpProxy({ host: HOST, port: own.get(to)!.quorum }, quorum, { patience: 1_000 }),
      new TcpProxy({ host: HOST, port: own.get(to)!.election }, election, { rewrite }),
    ];
    return { from: servers.get(from)!, to: servers.get(to)!, proxies };
  });
  return new ZooKeeperEnsemble([...servers.values()], wires);
}

/** Replaces a port in a message, in which addresses are strings. All test ports have five digits, so the length stays the same. */
function replacePort(request: Buffer, port: number, by: number): Buffer {
  return Buffer.from(request.toString('latin1').replace(`${HOST}:${port}`, `${HOST}:${by}`), 'latin1');
}
