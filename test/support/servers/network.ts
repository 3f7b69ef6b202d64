import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { closeInheritedFds } from './close-inherited-fds';
import { program } from './program';
import type { User } from './unprivileged-user';

/** Ends what a cut has begun. */
export type Heal = () => Promise<void>;

/**
 * Becomes `ip`, which does what it is told on its input, in a namespace of its own. It ends with that input, so at the latest with this
 * process, and the namespace with the last process in it. Without early demux, rules apply to packets of open connections as well.
 */
const HOLD = `
  ${closeInheritedFds(3)}
  exec unshare --net /bin/bash --norc -c 'echo 0 >/proc/sys/net/ipv4/ip_early_demux && exec ip -oneline -batch -'`;

/** What of `ip` may be refused even where there are namespaces. */
const NEEDED = ['link add bridge type bridge', 'link add one type veth peer name other', 'rule add blackhole', ''].join(
  '\n',
);

/** Passes on what is said to a port, and the answers. */
const CALL = 'exec 3<>"/dev/tcp/$0/$1" 4<&0 && { cat <&4 >&3 & exec cat <&3 4<&-; }';

/** How many hosts a network can have. */
const MOST = 100;
/** The place of the usual first rule, which finds what is for the host itself. Rules before it lose packets. */
const LOCAL = 30_000;

const addressOf = (nr: number): string => `10.77.0.${nr}`;
const hardwareAddressOf = (nr: number): string => `02:00:00:00:00:${nr.toString(16)}`;

/** A network namespace. */
class Namespace {
  private readonly holder: ChildProcessWithoutNullStreams;
  private readonly ended: Promise<never>;
  private readonly answered: (() => void)[] = [];

  constructor() {
    // Out of reach of Ctrl-C, as the servers are. Bash would read the user's .bashrc, since its input is a socket.
    this.holder = spawn('/bin/bash', ['--norc', '-c', HOLD], { detached: true });
    for (const each of this.holder.stdio) (each as Socket).unref();
    this.holder.stdin.on('error', () => {}); // `ended` says why
    createInterface(this.holder.stdout).on('line', () => this.answered.shift()?.());
    this.ended = text(this.holder.stderr).then((said) => {
      throw new Error(`There is no network namespace: ${said.trim() || 'it was closed'}`);
    });
    this.ended.catch(() => {});
  }

  get pid(): number {
    return this.holder.pid!;
  }

  /** Has `ip` do this. @throws Error with what it said, if it could not */
  async ip(...commands: readonly string[]): Promise<void> {
    const answer = new Promise<void>((resolve) => this.answered.push(resolve));
    // The last one has an answer of one line.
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

/** A host that reaches the others of its network, and nothing else. */
export class Host extends Namespace {
  readonly address: string;

  constructor(readonly nr: number) {
    super();
    this.address = addressOf(nr);
  }

  /** What goes before the command of a program that is to run here. */
  enter(user?: User): readonly string[] {
    const as = user ? ['--setuid', String(user.uid), '--setgid', String(user.gid)] : [];
    return ['nsenter', `--net=/proc/${this.pid}/ns/net`, ...as, '--'];
  }

  /** Opens a connection from here, without a host to one of its own ports: no cut is in the way then. */
  connect(port: number, to: Host = this): Duplex {
    const [command = '', ...args] = [...this.enter(), '/bin/bash', '--norc', '-c', CALL, to.address, String(port)];
    const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'ignore'] });
    const connection = Duplex.from({ readable: child.stdout, writable: child.stdin });
    return connection.on('error', () => {}).on('close', () => child.kill());
  }
}

/** Hosts that can be parted. The interfaces, routes and settings of the machine are left alone, and no route leads to them. */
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
    const others = Array.from({ length: MOST }, (_, i) => i + 1).filter((each) => each !== nr);
    await host.ip(
      ...['link set lo up', `address add ${host.address}/24 dev eth0`, 'link set eth0 up'],
      // Who looks for a host that is cut off must not be told that there is none.
      ...others.map((each) => `neigh add ${addressOf(each)} lladdr ${hardwareAddressOf(each)} nud permanent dev eth0`),
      ...[`rule add pref ${LOCAL} lookup local`, 'rule del pref 0'],
    );
    return host;
  }

  /** Neither side hears the other any more. Connections stay open, and nobody is told. */
  cut(one: readonly Host[], other: readonly Host[]): Promise<Heal> {
    return this.part([one, other], [other, one]);
  }

  /** The second do not hear the first any more, but the first hear them. */
  lose(from: readonly Host[], to: readonly Host[]): Promise<Heal> {
    return this.part([from, to]);
  }

  /** Programs on the hosts must have ended, or will not hear of each other any more. */
  async close(): Promise<void> {
    await Promise.all([this.bridge, ...this.hosts].map((each) => each.close()));
  }

  /** What is lost is lost where it arrives: who has sent it does not learn of that. */
  private async part(...ways: readonly (readonly [from: readonly Host[], to: readonly Host[]])[]): Promise<Heal> {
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

/** Why there can be no network here: it takes root on Linux, and not every container allows it. Undefined if there can. */
export function whyNoNetwork(): string | undefined {
  const { status, stderr, error } = spawnSync('/bin/bash', ['--norc', '-c', HOLD], { input: NEEDED, encoding: 'utf8' });
  return status === 0 ? undefined : (error?.message ?? stderr.trim());
}

/** `test` where there can be a network, else `test.skip`. Says why. */
export function whereNetworksWork<T>(test: T & { readonly skip: T }): T {
  const reason = whyNoNetwork();
  if (reason === undefined) return test;
  process.stdout.write(`Tests that cut networks are skipped: ${reason}\n`);
  return test.skip;
}
