import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasStopped, isGone, send } from '../../../support/servers/process-tree';
import { until } from '../../../support/servers/until';
import { now } from '../history';
import type { Wire } from '../deployment';
import type { Random } from '../random';
import type { Fault, Kind } from '../schedule';
import { crashesIn } from './check';
import { ENDING, SIGNALS, type RunDisturbance } from './history';

/** How long a run may take to exit, apart from its wait for the lock, in ms. Longer than any program works. */
const LIMIT = 60_000;
/** How long a program works at most, as a multiple of the ttl. */
const LONGEST_LIFE = 4;
/** The faults that must make a run exit. */
const FATAL: readonly string[] = [...ENDING, 'kill', 'Ctrl+C', 'close terminal'];
const KEYS = ['a', 'b'];

const atOnce = (weight: number, ...kinds: readonly string[]): Kind[] =>
  kinds.map((kind) => ({ kind, weight, from: 0, to: 0 }));
const lasting = (weight: number, ...kinds: readonly string[]): Kind[] =>
  kinds.map((kind) => ({ kind, weight, from: 0.2, to: 2.5 }));
const ANYWHERE = [...atOnce(1, 'free', ...SIGNALS), ...atOnce(3, 'kill'), ...lasting(4, 'stop')];
const IN_TERMINAL = [...atOnce(3, 'Ctrl+C', 'close terminal'), ...lasting(4, 'Ctrl+Z')];
const ON_WIRES = lasting(2, 'cut', 'silence');

export interface Setting {
  readonly name: string;
  readonly hasTerminal: boolean;
  /** The folder with the `nestlock` wrapper and the npm script `job`. */
  readonly folder: string;
  readonly env: NodeJS.ProcessEnv;
  readonly wires: readonly Wire[];
  readonly ttl: number;
  readonly random: Random;
  /** The command to run. The arguments of `work.fixture.ts` are appended. */
  readonly program: string;
  readonly disturbances: RunDisturbance[];
}

interface Run {
  readonly id: string;
  readonly key: string;
  readonly pid: number;
}

/** Starts one `nestlock run` after another, and injects faults into the current run. */
export class Runner {
  readonly complaints: string[] = [];
  private run: Promise<Run> | undefined;
  private count = 0;
  private terminal: ChildProcess | undefined;
  private shouldStop = false;
  private readonly log: number;

  constructor(private readonly setting: Setting) {
    this.log = openSync(this.logPath, 'a');
  }

  /** The faults that this runner supports. */
  get kinds(): readonly Kind[] {
    const { hasTerminal, wires } = this.setting;
    return [...ANYWHERE, ...(hasTerminal ? IN_TERMINAL : []), ...(wires.length > 0 ? ON_WIRES : [])];
  }

  /** Starts runs until `end()` is called. Resolves when the last run has exited. */
  async work(): Promise<void> {
    while (!this.shouldStop) {
      this.run = this.begin();
      const { pid } = await this.run;
      await until('the end of a run', () => isGone(pid), Infinity);
    }
  }

  async injectFaults({ at, kind, ms }: Fault): Promise<void> {
    const run = await this.run!;
    const { id, key, pid } = run;
    // Most faults wait until the run holds its lock. The others may hit a run that is still waiting.
    if (at % 4 >= 1) {
      await until('its turn', () => isGone(pid) || existsSync(this.historyOf(id)), Infinity);
      await sleep(at % 1_000);
    }
    if (isGone(pid)) return;
    const from = now();
    await (this.causes[kind] ? this.causes[kind](ms, run) : send(kind as NodeJS.Signals, [pid]));
    this.setting.disturbances.push({ kind, key, member: id, from, to: kind === 'kill' ? Infinity : now() });
    if (FATAL.includes(kind)) await this.expectEnd(`after ${kind}`);
  }

  /** Waits for the last run, which may first have to wait for one run of each of the `otherRunners`. */
  async end(otherRunners: number): Promise<void> {
    this.shouldStop = true;
    const longestWait = otherRunners * LONGEST_LIFE * this.setting.ttl;
    await this.expectEnd('though nothing happened to it any more', longestWait + LIMIT);
    this.terminal?.stdin!.end('exit\n');
    await Promise.all(this.setting.wires.map((wire) => wire.close()));
  }

  /** Returns a violation if a process has crashed. Call this method after all processes have exited. */
  crashes(): string[] {
    return crashesIn(this.setting.name, readFileSync(this.logPath, 'utf8'));
  }

  private get logPath(): string {
    return join(this.setting.folder, `${this.setting.name}.log`);
  }

  private historyOf(id: string): string {
    return join(this.setting.folder, `${id}.jsonl`);
  }

  private async expectEnd(when: string, limit = LIMIT): Promise<void> {
    const { id, pid } = await this.run!;
    // Type "fg" again whenever the run is found suspended: on a slow machine, the suspension may take effect only after the first "fg".
    const look = setInterval(() => this.terminal && !isGone(pid) && hasStopped(pid) && this.type('fg\n'), 2_000);
    try {
      await until('its end', () => isGone(pid), limit);
    } catch {
      this.complaints.push(`${id} did not end within ${limit / 1_000} s, ${when}`);
      send('SIGKILL', [pid]);
    } finally {
      clearInterval(look);
    }
  }

  private async begin(): Promise<Run> {
    const { name, hasTerminal, folder, ttl, random, program } = this.setting;
    const id = `${name}${++this.count}`;
    const key = random.pick(KEYS);
    const life = random.between(ttl / 10, random.pick([1, LONGEST_LIFE]) * ttl);
    const shutdownTime = random.pick([0, 500, 2_000, 2_000, life]);
    const work = [this.historyOf(id), id, key, life, shutdownTime].join(' ');
    const words = `${program} ${work}`;
    const command = random.pick([words, `sh -c '${words}; echo end'`, `npm run job -- ${work}`]);
    const line = `./nestlock ${id} run ${key} --ttl ${ttl}ms -- ${command}`;
    if (hasTerminal) this.type(`${random.chance(30) ? 'echo data | ' : ''}${line}\n`);
    else this.spawn('bash', ['-c', line]);
    const pid = await until(`the start of ${id}`, () => Number(readFileSync(join(folder, id), 'utf8')));
    return { id, key, pid };
  }

  private type(text: string): void {
    if (!this.terminal) {
      this.terminal = this.spawn('script', ['-qfc', 'bash --norc --noprofile -i', '/dev/null']);
      this.terminal.stdin!.on('error', () => undefined); // writes fail after the terminal is closed
    }
    this.terminal.stdin!.write(text);
  }

  /** Spawns a process in its own session, so that Ctrl+C in the test's terminal does not reach it. */
  private spawn(file: string, args: readonly string[]): ChildProcess {
    const { folder, env, hasTerminal } = this.setting;
    const stdio = [hasTerminal ? 'pipe' : 'ignore', this.log, this.log] as const;
    return spawn(file, args, { cwd: folder, env, detached: true, stdio: [...stdio] });
  }

  private readonly causes: Readonly<Record<string, (ms: number, run: Run) => unknown>> = {
    kill: (_, { pid }) => send('SIGKILL', [pid]),
    stop: async (ms, { pid }) => {
      send('SIGSTOP', [pid]);
      await sleep(ms);
      send('SIGCONT', [pid]);
      // Bring the run back to the foreground, because the shell took over the terminal when the run was suspended.
      if (this.setting.hasTerminal) this.type('fg\n');
    },
    free: (_, { id, key }) => {
      const { folder, env } = this.setting;
      const free = spawn('./nestlock', [`free-${id}`, 'free', key], { cwd: folder, env, stdio: 'ignore' });
      return once(free, 'exit');
    },
    cut: (ms) => this.disturb(ms, (wire) => wire.cut()),
    silence: (ms) => this.disturb(ms, (wire) => wire.hold('both')),
    'Ctrl+C': () => this.type('\x03'),
    'Ctrl+Z': async (ms) => {
      this.type('\x1a');
      await sleep(ms);
      this.type('fg\n');
    },
    'close terminal': () => {
      this.terminal!.kill('SIGKILL');
      this.terminal = undefined;
    },
  };

  private async disturb(ms: number, how: (wire: Wire) => void): Promise<void> {
    const { wires } = this.setting;
    wires.forEach(how);
    await sleep(ms);
    await Promise.all(wires.map((wire) => wire.restore()));
  }
}
