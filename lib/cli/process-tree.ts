import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { TERMINATING, IS_WINDOWS } from './signals';

/**
 * The environment variable that lists the ids of all enclosing `nestlock run` calls.
 * All descendants of a command inherit it.
 */
export const RUNS = 'NESTLOCK_RUNS';

interface Process {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** The session id, or the process group id if the system does not report sessions. */
  readonly session: number;
  /** The foreground process group of the process's terminal, if the system reports it. */
  readonly foreground?: number;
  /** The start time. Pids are reused, so only the pid and start time together identify a process. */
  readonly started: string;
  readonly name: string;
}

/** A command and all its descendants, including orphans. */
export class ProcessTree {
  #members: readonly Process[] = [];
  /**
   * The pid of the command. It is cleared when the command's session or process group is empty, because the pid can
   * then be reused.
   */
  #rootPid: number | undefined;
  /** Caches the ids of processes whose environment lacks the id of this run. */
  readonly #unrelated = new Set<string>();
  #earlierChildren = new Set<string>();

  /**
   * @param run - the id of this run, as listed in the command's {@link RUNS} variable
   * @param cliPid - the pid of the CLI, which starts the command
   */
  constructor(
    private readonly run: string,
    private readonly cliPid: number,
  ) {}

  /** Sets the root of the tree to the command that has just been started. */
  setRoot(pid: number): void {
    this.#rootPid = pid;
    this.#members = processes().filter((each) => each.pid === pid);
  }

  /** Returns the processes of the tree that are still running. */
  find(): readonly Process[] {
    const all = processes();
    const known = new Set(this.#members.map(idOf));
    const members = new Set(all.filter((each) => known.has(idOf(each)) || this.#isMember(each)));

    // A child can be listed before its parent. The outer loop also visits the members that it adds.
    for (const { pid } of members) {
      for (const each of all) {
        if (each.parent === pid) members.add(each);
      }
    }
    this.#members = [...members];

    const isSessionEmpty = !IS_WINDOWS && !this.#members.some(({ session }) => session === this.#rootPid);
    if (isSessionEmpty) this.#rootPid = undefined; // the pid can be reused
    return this.#members;
  }

  /**
   * Returns the last result of `find()` if the first process in that result is still running.
   * Otherwise, scans all processes again.
   */
  findCached(): readonly Process[] {
    const [first] = this.#members;
    if (process.platform !== 'linux' || !first) return this.find();

    const [current] = processOf(first.pid);
    const isRunning = current?.started === first.started;
    return isRunning ? this.#members : this.find();
  }

  /** Whether the session or the environment of a process shows that it belongs to the tree. */
  #isMember(each: Process): boolean {
    if (each.session === this.#rootPid) return true;
    if (this.#unrelated.has(idOf(each))) return false;

    const environment = environmentOf(each.pid);
    const isMember = environment.includes(this.run);

    // The command has the CLI's environment before its exec, and an empty one during it.
    const mayBeStarting = each.parent === this.cliPid || environment.length === 0;
    if (!isMember && !mayBeStarting) this.#unrelated.add(idOf(each));
    return isMember;
  }

  /**
   * Signals the tree, and returns the recipients.
   *
   * @param exceptGroupOf - the pid of a process whose group already has the signal
   */
  signal(name: NodeJS.Signals, exceptGroupOf?: number): readonly Process[] {
    if (IS_WINDOWS && (name === 'SIGTERM' || name === 'SIGKILL')) this.#terminateOnWindows();

    const members = this.find();
    const skippedGroup =
      exceptGroupOf === undefined ? undefined : processes().find(({ pid }) => pid === exceptGroupOf)?.group;
    const recipients = members.filter(({ group }) => group !== skippedGroup);

    // Signal whole groups where possible, so that no member can spawn a child between two signals.
    const isLedByMember = (group: number): boolean => members.some(({ pid }) => pid === group);
    const groups = new Set(recipients.map(({ group }) => group).filter(isLedByMember));
    // Stopped processes need SIGCONT to react.
    const names = TERMINATING.includes(name) ? [name, 'SIGCONT' as const] : [name];
    for (const each of names) {
      for (const group of groups) kill(-group, each);
      for (const { pid, group } of recipients) {
        if (!groups.has(group)) kill(pid, each);
      }
    }
    return recipients;
  }

  /** Notes the present children of the CLI, which may have inherited them from a shell through `exec`. */
  noteEarlierChildren(): void {
    this.#earlierChildren = new Set(this.#childrenOfCli().map(idOf));
  }

  /** Sends SIGCONT to the children that the CLI has started since then, except for the command. */
  resumeNewChildren(): void {
    const members = new Set(this.find().map(idOf));
    for (const child of this.#childrenOfCli()) {
      const id = idOf(child);
      if (!members.has(id) && !this.#earlierChildren.has(id)) kill(child.pid, 'SIGCONT');
    }
  }

  #childrenOfCli(): Process[] {
    return processes().filter(({ parent }) => parent === this.cliPid);
  }

  /**
   * Terminates the process tree at once. Windows has no signals to forward: its console sends Ctrl+C to every
   * attached process.
   */
  #terminateOnWindows(): void {
    const pid = this.#rootPid;
    if (pid === undefined) return;
    this.#rootPid = undefined; // Windows may reuse the pid
    const { status } = spawnSync('taskkill', ['/pid', String(pid), '/t', '/f'], { stdio: 'ignore', windowsHide: true });
    if (status !== 0) kill(pid, 'SIGKILL');
  }
}

/** @throws Error if the processes cannot be listed, in which case no command may start */
export function checkProcessList(): void {
  if (!IS_WINDOWS && !processes().some(({ pid }) => pid === process.pid)) {
    throw new Error('the output of ps or /proc does not list the running processes');
  }
}

function kill(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // The process has exited, or belongs to another user.
  }
}

function idOf({ pid, started }: Process): string {
  return `${pid} ${started}`;
}

/** Lists all running processes of this machine. */
function processes(): Process[] {
  if (IS_WINDOWS) return []; // `taskkill` finds the child processes
  if (process.platform !== 'linux') return processesOfPs();
  return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? processOf(name) : []));
}

/** Reads a process from /proc. Returns an empty array if the process has exited. */
export function processOf(pid: number | string): [Process] | [] {
  const stat = read(`/proc/${pid}/stat`).toString('latin1');
  const end = stat.lastIndexOf(')'); // the process name can contain any character, including ")"
  const [state, parent, group, session, , foreground, ...others] = stat.slice(end + 2).split(' ');
  const threads = Number(others[11]);
  const started = others[13]!;

  const hasExited = /[ZX]/.test(state!) && threads < 2; // a zombie counts as running while it has other threads
  if (stat === '' || hasExited) return [];

  return [
    {
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      session: Number(session),
      foreground: Number(foreground),
      started,
      name: stat.slice(stat.indexOf('(') + 1, end),
    },
  ];
}

/** Lists the running processes with `ps`, for systems other than Linux. */
export function processesOfPs(): Process[] {
  const env = { ...process.env, LC_ALL: 'C' }; // the locale decides how many words `lstart` has
  const lines = execFileSync('ps', ['-A', '-o', 'pid=,ppid=,pgid=,stat=,lstart=,comm='], { encoding: 'utf8', env });
  const all = lines.matchAll(/^ *(\d+) +(\d+) +(\d+) +([^Z\s]\S*) +(\S+ +\S+ +\S+ +\S+ +\S+) +(.*)$/gm);

  return [...all].map(([, pid, parent, group, , started, name]) => ({
    pid: Number(pid),
    parent: Number(parent),
    group: Number(group),
    session: Number(group),
    started: started!,
    name: name!,
  }));
}

/** Reads the environment of a process. Returns an empty buffer if the process has exited or belongs to another user. */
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
