import { type ChildProcess, execFileSync, spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { processTree, freeze, isGone, send } from './process-tree';
import { closeInheritedFds } from './close-inherited-fds';
import type { Host } from './network';
import { freePort, HOST } from './ports';
import { until } from './until';
import type { User } from './unprivileged-user';

/** The address and the folder of a server. */
export interface Place {
  readonly host: string;
  readonly port: number;
  /** The server's temporary folder, which `stop()` removes. */
  readonly folder: string;
}

/** Describes how to run one kind of server. */
export interface Recipe {
  /** The server's name, which appears in the name of its temporary folder and in error messages. */
  readonly name: string;
  /** The user who runs the server and owns its folder. Default: the current user. */
  readonly user?: User | undefined;
  /** The network namespace of the server. Default: this machine. */
  readonly on?: Host | undefined;
  /** Writes the server's configuration and data files, before the first start and after `wipe()`. */
  prepare?(place: Place): void;
  /** Returns the program and its arguments. */
  command(place: Place): readonly string[];
  /** Matches the log line that says that the server is ready. */
  readonly ready: RegExp;
  /** The signal that stops the server promptly, even with clients connected. Default: SIGTERM. */
  readonly stopSignal?: NodeJS.Signals;
  /** A shell command that runs in the folder after the server has died. It removes a killed server's leftovers, but not its data. */
  readonly tidy?: string;
}

/** How long a server may take to start and to stop, in ms. */
const START_TIMEOUT = 200_000;
const STOP_TIMEOUT = 10_000;

/** Builds a script that waits for stdin to close, as it does if this process dies, then kills the server and removes its folder. */
const watchdog = (tidy = ''): string => `
  ${closeInheritedFds(3)}
  end() { kill -STOP "$1"; for child in $(cat "/proc/$1/task/"*/children); do end "$child"; done; kill -9 "$1"; }
  read -r _
  end "$(cat "$0/pid")"
  (cd "$0"; ${tidy})
  # Retry, because a dying process may have created another file.
  rm -rf "$0" || { sleep 1; rm -rf "$0"; }`;

/** A real server that runs as a child process in a temporary folder. Neither the server nor the folder outlives this process. */
export class Server implements Place {
  readonly host: string;
  readonly folder: string;
  private readonly watchdog: ChildProcess;
  private child: ChildProcess | undefined;

  constructor(
    private readonly recipe: Recipe,
    readonly port: number,
  ) {
    this.host = recipe.on?.address ?? HOST;
    this.folder = mkdtempSync(join(tmpdir(), `nestlock-${recipe.name}-`));
    // The watchdog and the server are detached, so that Ctrl-C does not end them before this process is done.
    // Without --norc, bash would read the user's .bashrc, because stdin is a socket.
    this.watchdog = spawn('/bin/bash', ['--norc', '-c', watchdog(recipe.tidy), this.folder], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    this.watchdog.unref();
    (this.watchdog.stdin as Socket).unref();
    if (recipe.user) chownSync(this.folder, recipe.user.uid, recipe.user.gid);
    recipe.prepare?.(this);
  }

  get running(): boolean {
    return this.child !== undefined;
  }

  /** @throws Error if the server is not running */
  get pid(): number {
    if (this.child?.pid === undefined) throw new Error(`${this.recipe.name} does not run`);
    return this.child.pid;
  }

  /** Checks whether the server accepts requests. Override it if the `ready` log line does not guarantee that. */
  serves(): Promise<boolean> {
    return Promise.resolve(true);
  }

  /** Starts the server, or restarts it after `kill()` with the same port and folder. @throws Error with the last lines of the log */
  async start(): Promise<void> {
    if (this.child) throw new Error(`${this.recipe.name} runs already`);
    const child = (this.child = this.spawn());
    // The pid file tells the watchdog which process to kill. Remove it on exit, because another process may reuse the pid.
    child.once('exit', () => {
      rmSync(join(this.folder, 'pid'), { force: true });
      if (this.child === child) this.child = undefined;
    });
    try {
      const isReady = async (): Promise<boolean> => this.recipe.ready.test(this.log()) && (await this.serves());
      await until('a word from the server', () => !this.child || isReady(), START_TIMEOUT);
      if (!this.child) throw new Error('it has ended');
    } catch (error) {
      const log = this.log().trimEnd().split('\n').slice(-20).join('\n');
      await this.kill();
      throw new Error(`${this.recipe.name} could not be started: ${(error as Error).message}\n${log}`);
    }
  }

  /** Shuts the server down with its `stopSignal` and removes its folder. The server cannot be started again. */
  async stop(): Promise<void> {
    await this.end(this.recipe.stopSignal ?? 'SIGTERM');
    if (this.watchdog.exitCode !== null) return;
    this.watchdog.ref();
    const cleaned = once(this.watchdog, 'exit');
    this.watchdog.stdin?.end();
    await cleaned;
  }

  /** Simulates a crash: kills all the server's processes with SIGKILL. */
  async kill(): Promise<void> {
    if (!this.child) return;
    const members = freeze(this.pid);
    send('SIGKILL', members.slice(1));
    await this.end('SIGKILL');
    await until('the end of all its processes', () => members.every(isGone), STOP_TIMEOUT);
    const { tidy } = this.recipe;
    if (tidy) execFileSync('/bin/bash', ['-c', tidy], { cwd: this.folder });
  }

  /** Kills an SQL server and replaces its data directory with an empty database. */
  async wipe(): Promise<void> {
    await this.kill();
    rmSync(join(this.folder, 'data'), { recursive: true });
    this.recipe.prepare?.(this);
  }

  /** Suspends all the server's processes with SIGSTOP. Connections stay open. */
  pause(): void {
    freeze(this.pid);
  }

  resume(): void {
    send('SIGCONT', processTree(this.pid));
  }

  /** Returns the server's output since its last start. */
  log(): string {
    return readFileSync(join(this.folder, 'log'), 'utf8');
  }

  private spawn(): ChildProcess {
    const { on, user } = this.recipe;
    const log = openSync(join(this.folder, 'log'), 'w');
    const command = [
      '-c',
      `${closeInheritedFds(3)}; echo $$ > "$0/pid" && exec "$@"`,
      this.folder,
      ...(on?.enter(user) ?? []),
      ...this.recipe.command(this),
    ];
    const options: SpawnOptions = {
      cwd: this.folder,
      detached: true,
      stdio: ['ignore', log, log],
      // Switch the user here only for a server outside a network namespace. Entering one requires root, so nsenter switches afterwards.
      ...(!on && user),
    };
    const child = spawn('/bin/bash', command, options);
    closeSync(log);
    child.unref();
    return child;
  }

  private async end(signal: NodeJS.Signals): Promise<void> {
    const { child } = this;
    if (!child) return;
    child.ref();
    const ended = once(child, 'exit');
    child.kill(signal);
    // Resume the server in case it is paused, because a paused process does not handle the signal.
    this.resume();
    const timer = setTimeout(() => send('SIGKILL', freeze(this.pid)), STOP_TIMEOUT);
    await ended;
    clearTimeout(timer);
  }
}

/** Starts a server on a free port. This is safe even if several processes look for a port at the same time. */
export function startOnFreePort<T extends Server>(make: (port: number) => T): Promise<T> {
  return withFreePorts(async () => {
    const server = make(await freePort());
    try {
      await server.start();
      return server;
    } catch (error) {
      await server.stop();
      throw error;
    }
  });
}

/** Calls `start`, which must pick new ports each time, and retries up to five times if a port is already in use. */
export async function withFreePorts<T>(start: () => Promise<T>): Promise<T> {
  for (let attemptsLeft = 5; ; attemptsLeft--) {
    try {
      return await start();
    } catch (error) {
      if (attemptsLeft === 0 || !/address already in use/i.test((error as Error).message)) throw error;
    }
  }
}
