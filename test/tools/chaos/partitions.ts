import { setTimeout as sleep } from 'node:timers/promises';
import { type Heal, type Host, type Network, startNetwork } from '../../support/servers/network';
import type { Link, Deployment, ServerFault, Wire } from './deployment';
import type { Random } from './random';

/** The shortest network partition, in ms. A shorter partition would only act as a delay. */
const SHORTEST_PARTITION = 1_000;

/** Starts a deployment on `servers` hosts, which can be partitioned from each other and from the members. */
export async function partitionedDeployment(
  servers: number,
  start: (hosts: Hosts) => Promise<Deployment>,
): Promise<Deployment> {
  const network = await startNetwork();
  try {
    for (let i = 0; i < servers; i++) await network.addHost();
    const deployment = await start(new Hosts(network, [...network.hosts]));
    const stop = async (): Promise<void> => {
      await deployment.stop();
      await network.close();
    };
    return { ...deployment, longestFault: 3, stop };
  } catch (error) {
    await network.close();
    throw error;
  }
}

/** Gives each server and each member its own host, so that the network can be partitioned between any of them. */
export class Hosts {
  constructor(
    private readonly network: Network,
    readonly servers: readonly Host[],
  ) {}

  /** Adds a host for a member. */
  async link(backend: Link['backend']): Promise<Link> {
    const host = await this.network.addHost();
    // Have the kernel kill the member when this process exits. A paused member cannot notice the exit, and would keep its host alive.
    const commandPrefix = [...host.enter(), 'setpriv', '--pdeathsig', 'KILL'];
    return { backend, wires: [new HostWire(this.network, host, this.servers)], commandPrefix };
  }

  /** @param leader - finds the current leader or primary, if there is one */
  faults(leader: () => Promise<{ readonly host: string } | undefined>): Readonly<Record<string, ServerFault>> {
    const all = this.network.hosts; // a live list, which includes hosts that are added later
    const others = (side: readonly Host[], among: readonly Host[] = all): Host[] =>
      among.filter((host) => !side.includes(host));
    const lasting = (ms: number, partition: Promise<Heal>): Promise<void> =>
      during(Math.max(ms, SHORTEST_PARTITION), partition);
    return {
      'part leader': async (ms, random) => {
        const { host } = (await leader()) ?? {};
        const first = this.servers.find(({ address }) => address === host) ?? random.pick(this.servers);
        const side = [first, ...others(this.servers).filter(() => random.chance(50))];
        await lasting(ms, this.network.cut(side, others(side)));
      },
      'part some': async (ms, random) => {
        const side = some(all, random);
        await lasting(ms, this.network.cut(side, others(side)));
      },
      'mute some': async (ms, random) => {
        const side = some(all, random);
        await lasting(ms, this.network.lose(side, others(side)));
      },
      ...(this.servers.length > 1 && {
        'part servers': async (ms, random) => {
          const side = [random.pick(this.servers)];
          await lasting(ms, this.network.cut(side, others(side, this.servers)));
        },
      }),
    };
  }
}

/** The network path from one member to the servers. Connections stay open during faults, and TCP retransmits lost packets. */
class HostWire implements Wire {
  private cuts: Promise<Heal>[] = [];

  constructor(
    private readonly network: Network,
    private readonly host: Host,
    private readonly servers: readonly Host[],
  ) {}

  cut(): void {
    this.cuts.push(this.network.cut([this.host], this.servers));
  }

  hold(): void {
    this.cut();
  }

  drop(): void {
    this.cuts.push(this.network.lose(this.servers, [this.host]));
  }

  delay(ms: number): void {
    void during(ms, this.network.cut([this.host], this.servers));
  }

  async restore(): Promise<void> {
    for (const cut of this.cuts.splice(0)) await (await cut)();
  }

  close(): Promise<void> {
    return this.restore();
  }
}

async function during(ms: number, partition: Promise<Heal>): Promise<void> {
  const heal = await partition;
  await sleep(ms);
  await heal();
}

/** Picks about half of the hosts, and at least one. */
function some(hosts: readonly Host[], random: Random): Host[] {
  const one = random.pick(hosts);
  return hosts.filter((host) => host === one || random.chance(40));
}
