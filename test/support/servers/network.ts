import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { closeInheritedFds } from './close-inherited-fds';
import { skipIfDenied } from './privileges';
import { program } from './program';
import type { User } from './unprivileged-user';

/** Ends a network partition. */
export type Heal = () => Promise<void>;

/**
 * A script that runs `ip` in a new network namespace, reading commands from stdin. `ip` exits when stdin closes, at the latest when this
 * process exits, and the namespace disappears with its last process. Early demux is disabled so that routing rules also apply to packets of
 * established connections.
 */
const NAMESPACE_SCRIPT = `
  ${closeInheritedFds(3)}
  exec unshare --net /bin/bash --norc -c 'echo 0 >/proc/sys/net/ipv4/ip_early_demux && exec ip -oneline -batch -'`;

/** The `ip` commands that may be denied even where network namespaces are available. */
const REQUIRED_COMMANDS = [
  'link add bridge type bridge',
  'link add one type veth peer name other',
  'rule add blackhole',
  '',
].join('\n');

/** A script that relays stdin and stdout to the TCP port `$1` of the host `$0`. */
const RELAY_SCRIPT = 'exec 3<>"/dev/tcp/$0/$1" 4<&0 && { cat <&4 >&3 & exec cat <&3 4<&-; }';

/** The maximum number of hosts in a network. */
const MAX_HOSTS = 100;
/** The new priority of the `lookup local` routing rule, which normally comes first. The rules that drop packets must precede it. */
const LOCAL_RULE_PRIORITY = 30_000;

const addressOf = (nr: number): string => `10.77.0.${nr}`;
const hardwareAddressOf = (nr: number): string => `02:00:00:00:00:${nr.toString(16)}`;

/** A network namespace. */
class Namespace {
  private readonly holder: ChildProcessWithoutNullStreams;
  private readonly ended: Promise<never>;
  private readonly answered: (() => void)[] = [];

  constructor() {
    // Spawn bash detached, so that Ctrl-C does not destroy the namespace before this process is done.
    // Pass --norc, because bash otherwise reads .bashrc when its stdin is a socket.
    this.holder = spawn('/bin/bash', ['--norc', '-c', NAMESPACE_SCRIPT], { detached: true });
    for (const each of this.holder.stdio) (each as Socket).unref();
    // Ignore write errors: if the process has exited, `this.ended` rejects with its error output.
    this.holder.stdin.on('error', () => {});
    createInterface(this.holder.stdout).on('line', () => this.answered.shift()?.());
    this.ended = text(this.holder.stderr).then((errorOutput) => {
      throw new Error(`There is no network namespace: ${errorOutput.trim() || 'it was closed'}`);
    });
    this.ended.catch(() => {});
  }

  get pid(): number {
    return this.holder.pid!;
  }

  /** Runs `ip` commands in the namespace. @throws Error with the stderr of `ip` if a command fails */
  async ip(...commands: readonly string[]): Promise<void> {
    const answer = new Promise<void>((resolve) => this.answered.push(resolve));
    // `link show lo` prints one line, which signals that the preceding commands have finished.
    this.holder.stdin.write([...commands, 'link show lo', ''].join('\n'));
    this.holder.ref();
    await Promise.race([answer, this.ended]);
    if (this.answered.length === 0) this.holder.unref();
  }

  async close(): Promise<void> {
    if (this.holder.exitCode !== null || this.holder.signalCode !== null) return;
    this.holder.ref();
    const ended = once(this.holder, 'exit');
    this.holder.stdin.end();
    await ended;
  }
}

/** A simulated host that can reach only the other hosts of its network. */
export class Host extends Namespace {
  readonly address: string;

  constructor(readonly nr: number) {
    super();
    this.address = addressOf(nr);
  }

  /** Returns the command prefix that runs a program on this host. */
  enter(user?: User): readonly string[] {
    const as = user ? ['--setuid', String(user.uid), '--setgid', String(user.gid)] : [];
    return ['nsenter', `--net=/proc/${this.pid}/ns/net`, ...as, '--'];
  }

  /** Opens a TCP connection from this host. Without `to`, connects to the host's own port, which no partition affects. */
  connect(port: number, to: Host = this): Duplex {
    const [command = '', ...args] = [
      ...this.enter(),
      '/bin/bash',
      '--norc',
      '-c',
      RELAY_SCRIPT,
      to.address,
      String(port),
    ];
    const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'ignore'] });
    // Node.js documents this argument, but its types list only the pair of web streams.
    const connection = Duplex.from({ readable: child.stdout, writable: child.stdin } as never);
    return connection.on('error', () => {}).on('close', () => child.kill());
  }
}

/** A virtual network that can be partitioned. It changes no interfaces, routes or settings of the machine, and no route leads to it. */
export class Network {
  readonly hosts: Host[] = [];
  private readonly bridge = new Namespace();
  private cuts = 0;

  /** @internal */
  async open(): Promise<void> {
    await this.bridge.ip('link add bridge type bridge', 'link set bridge up');
  }

  async addHost(): Promise<Host> {
    const nr = this.hosts.length + 1;
    const host = new Host(nr);
    this.hosts.push(host);
    await host.ip();
    await this.bridge.ip(
      `link add host${nr} type veth peer name eth0 address ${hardwareAddressOf(nr)} netns ${host.pid}`,
      `link set host${nr} master bridge up`,
    );
    const others = Array.from({ length: MAX_HOSTS }, (_, i) => i + 1).filter((each) => each !== nr);
    await host.ip(
      ...['link set lo up', `address add ${host.address}/24 dev eth0`, 'link set eth0 up'],
      // Add static ARP entries. Otherwise, an ARP lookup could fail during a partition and tell the sender that the host is unreachable.
      ...others.map((each) => `neigh add ${addressOf(each)} lladdr ${hardwareAddressOf(each)} nud permanent dev eth0`),
      ...[`rule add pref ${LOCAL_RULE_PRIORITY} lookup local`, 'rule del pref 0'],
    );
    return host;
  }

  /** Drops all packets between two groups of hosts, in both directions. Connections stay open, and neither side gets an error. */
  cut(one: readonly Host[], other: readonly Host[]): Promise<Heal> {
    return this.dropPackets([one, other], [other, one]);
  }

  /** Drops the packets that the hosts `from` send to the hosts `to`. The opposite direction keeps working. */
  lose(from: readonly Host[], to: readonly Host[]): Promise<Heal> {
    return this.dropPackets([from, to]);
  }

  /** Closes the network. Stop the programs on the hosts first, because they can no longer reach each other afterwards. */
  async close(): Promise<void> {
    await Promise.all([this.bridge, ...this.hosts].map((each) => each.close()));
  }

  /** Drops packets at the receiving host, so that the sender gets no error. */
  private async dropPackets(
    ...ways: readonly (readonly [from: readonly Host[], to: readonly Host[]])[]
  ): Promise<Heal> {
    const pref = ++this.cuts;
    const change = async (action: 'add' | 'del'): Promise<void> => {
      const changes = ways.flatMap(([from, to]) => {
        const rules = from.map(({ address }) => `rule ${action} pref ${pref} from ${address} blackhole`);
        return to.map((host) => host.ip(...rules));
      });
      await Promise.all(changes);
    };
    await change('add');
    return () => change('del');
  }
}

export function ipProgram(): Promise<string> {
  return program('ip', 'iproute2');
}

/** Starts a network without hosts. @throws Error if network namespaces are not allowed here */
export async function startNetwork(): Promise<Network> {
  await ipProgram();
  const network = new Network();
  try {
    await network.open();
    return network;
  } catch (error) {
    await network.close();
    throw error;
  }
}

/** Returns why no network can be created here, or undefined if one can. It requires root on Linux, and some containers forbid it. */
function whyNoNetwork(): string | undefined {
  const { status, stderr, error } = spawnSync('/bin/bash', ['--norc', '-c', NAMESPACE_SCRIPT], {
    input: REQUIRED_COMMANDS,
    encoding: 'utf8',
  });
  return status === 0 ? undefined : (error?.message ?? stderr.trim());
}

/** Returns `test` if a network can be created, and otherwise `test.skip`. @throws Error instead of skipping if `CI` is set */
export function whereNetworksWork<T>(test: T & { readonly skip: T }): T {
  return skipIfDenied(test, 'network partition', whyNoNetwork());
}
