import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { ENDING, IS_WINDOWS } from './signals';

/** In the environment of all that a command starts: the runs that it belongs to. */
export const RUNS = 'NESTLOCK_RUNS';

interface Process {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** Where the system does not say it, the group. */
  readonly session: number;
  /** The group that its terminal obeys, if the system says that. */
  readonly foreground?: number;
  /** With the pid, this is unique. */
  readonly started: string;
  readonly name: string;
}

/** A command and all that it has started, also those whose parents have ended. */
export class Family {
  #members: readonly Process[] = [];
  /** The pid of the command, as long as there are processes in the session or group that it has founded. */
  #founder: number | undefined;
  /** Of processes that do not belong to it, and never will. */
  readonly #strangers = new Set<string>();

  /** @param run - what {@link RUNS} contains in its environment */
  constructor(private readonly run: string) {}

  /** @param pid - of the command, which has just been started */
  begin(pid: number): void {
    this.#founder = pid;
    this.#members = processes().filter((each) => each.pid === pid);
  }

  /** Those that have not ended. */
  find(): readonly Process[] {
    const all = processes();
    const known = new Set(this.#members.map(idOf));
    const members = new Map<number, Process>();
    // Parents are first, unless the system has begun to count again.
    for (const each of all) if (known.has(idOf(each)) || this.#isOwn(each, members)) members.set(each.pid, each);
    this.#members = [...members.values()];
    if (!IS_WINDOWS && !this.#members.some(({ session }) => session === this.#founder)) this.#founder = undefined; // the pid is free again
    return this.#members;
  }

  /** The same, but quick: does not look again as long as the first one is there. */
  findSome(): readonly Process[] {
    const [first] = this.#members;
    const isThere = process.platform === 'linux' && first && processOf(first.pid)[0]?.started === first.started;
    return isThere ? this.#members : this.find();
  }

  #isOwn(each: Process, members: ReadonlyMap<number, Process>): boolean {
    if (each.session === this.#founder || members.has(each.parent)) return true;
    if (this.#strangers.has(idOf(each))) return false;
    const environment = environmentOf(each.pid);
    const isOwn = environment.includes(this.run);
    if (!isOwn && environment.length > 0) this.#strangers.add(idOf(each)); // it is empty while a program is loaded
    return isOwn;
  }

  /** @param knower - a process whose group has the signal already */
  signal(name: NodeJS.Signals, knower?: number): void {
    if (IS_WINDOWS) return name === 'SIGTERM' || name === 'SIGKILL' ? this.#terminateOnWindows() : undefined;
    const members = this.find();
    const known = knower === undefined ? undefined : processes().find(({ pid }) => pid === knower)?.group;
    const left = members.filter(({ group }) => group !== known);
    // A whole group at once, so that none of them can start another one meanwhile.
    const groups = new Set(left.map(({ group }) => group).filter((group) => members.some(({ pid }) => pid === group)));
    const names = ENDING.includes(name) ? [name, 'SIGCONT' as const] : [name]; // who is stopped hears nothing
    for (const each of names) {
      for (const group of groups) kill(-group, each);
      for (const { pid, group } of left) if (!groups.has(group)) kill(pid, each);
    }
  }

  /** Terminates the process tree at once. Windows has no signals to forward: its console sends Ctrl+C to every attached process. */
  #terminateOnWindows(): void {
    const pid = this.#founder;
    if (pid === undefined) return;
    this.#founder = undefined; // Windows may reuse the pid
    const { status } = spawnSync('taskkill', ['/pid', String(pid), '/t', '/f'], { stdio: 'ignore', windowsHide: true });
    if (status !== 0) kill(pid, 'SIGKILL');
  }
}

/** @throws Error if the processes cannot be listed, in which case no command may start */
export function checkProcessList(): void {
  if (!IS_WINDOWS && !processes().some(({ pid }) => pid === process.pid))
    throw new Error('the output of ps or /proc does not list the running processes');
}

function kill(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // it has ended, or belongs to another user
  }
}

function idOf({ pid, started }: Process): string {
  return `${pid} ${started}`;
}

/** All of this machine that have not ended. */
function processes(): Process[] {
  if (IS_WINDOWS) return []; // `taskkill` finds the child processes
  if (process.platform !== 'linux') return processesOfPs();
  return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? processOf(name) : []));
}

/** Empty if it has ended. */
export function processOf(pid: number | string): [Process] | [] {
  const stat = read(`/proc/${pid}/stat`).toString('latin1');
  const end = stat.lastIndexOf(')'); // a name may contain anything
  const [state, parent, group, session, , foreground, ...others] = stat.slice(end + 2).split(' ');
  const hasEnded = /[ZX]/.test(state!) && Number(others[11]) < 2; // nobody has waited for it. But its threads may go on
  if (stat === '' || hasEnded) return [];
  const ids = { pid: Number(pid), parent: Number(parent), group: Number(group), session: Number(session) };
  return [
    { ...ids, foreground: Number(foreground), started: others[13]!, name: stat.slice(stat.indexOf('(') + 1, end) },
  ];
}

/** For other systems than Linux. */
export function processesOfPs(): Process[] {
  const env = { ...process.env, LC_ALL: 'C' }; // the locale decides how many words `lstart` has
  const lines = execFileSync('ps', ['-A', '-o', 'pid=,ppid=,pgid=,stat=,lstart=,comm='], { encoding: 'utf8', env });
  const all = lines.matchAll(/^ *(\d+) +(\d+) +(\d+) +([^Z\s]\S*) +(\S+ +\S+ +\S+ +\S+ +\S+) +(.*)$/gm);
  return [...all].map(([, pid, parent, group, , started, name]) => {
    const ids = { pid: Number(pid), parent: Number(parent), group: Number(group), session: Number(group) };
    return { ...ids, started: started!, name: name! };
  });
}

/** Empty if the process has ended, or belongs to another user. */
function environmentOf(pid: number): Buffer {
  return process.platform === 'linux' ? read(`/proc/${pid}/environ`) : Buffer.alloc(0);
}

function read(file: string): Buffer {
  try {
    return readFileSync(file);
  } catch {
    return Buffer.alloc(0);
  }
}
