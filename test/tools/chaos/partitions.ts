import { setTimeout as sleep } from 'node:timers/promises';
import { type Heal, type Host, type Network, startNetwork } from '../../support/servers/network';
import type { Link, Place, ServerFault, Wire } from './deployment';
import type { Random } from './random';

/** The shortest cut, in ms: anything shorter is only felt as a delay. */
const SHORTEST = 1_000;

/** Starts a place whose servers have so many hosts, which can be parted from each other and from the members. */
export async function partedPlace(servers: number, start: (hosts: Hosts) => Promise<Place>): Promise<Place> {
  const network = await startNetwork();
  try {
    for (let i = 0; i < servers; i++) await network.addHost();
    const place = await start(new Hosts(network, [...network.hosts]));
    const stop = async (): Promise<void> => {
      await place.stop();
      await network.close();
    };
    return { ...place, longestFault: 3, stop };
  } catch (error) {
    await network.close();
    throw error;
  }
}

/** Where servers and members have a host each, so that any of them can be parted from any others. */
export class Hosts {
  constructor(
    private readonly network: Network,
    readonly servers: readonly Host[],
  ) {}

  /** Gives a member a host. */
  async link(backend: Link['backend']): Promise<Link> {
    const host = await this.network.addHost();
    // One that is stopped would not notice that we have ended, and keep its host.
    const before = [...host.enter(), 'setpriv', '--pdeathsig', 'KILL'];
    return { backend, wires: [new Way(this.network, host, this.servers)], before };
  }

  /** @param leader - finds the server that matters most, if there is one now */
  faults(leader: () => Promise<{ readonly host: string } | undefined>): Readonly<Record<string, ServerFault>> {
    const all = this.network.hosts; // with those that come later
    const others = (side: readonly Host[], among: readonly Host[] = all): Host[] =>
      among.filter((host) => !side.includes(host));
    const lasting = (ms: number, parted: Promise<Heal>): Promise<void> => during(Math.max(ms, SHORTEST), parted);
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

/** The way of one member to the servers. Connections stay open whatever happens, and what is lost is sent again. */
class Way implements Wire {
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

async function during(ms: number, parted: Promise<Heal>): Promise<void> {
  const heal = await parted;
  await sleep(ms);
  await heal();
}

/** At least one of them, and about half. */
function some(hosts: readonly Host[], random: Random): Host[] {
  const one = random.pick(hosts);
  return hosts.filter((host) => host === one || random.chance(40));
}
