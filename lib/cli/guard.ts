import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { HAS_MACHINE_CLOCK, machineNow } from '../core/runtime/clock';
import { stdioFor } from './files';

/**
 * How long a command has to exit after the CLI was killed or lost the lock, in ms. After that, the command is killed.
 */
export const GRACE_PERIOD = 10_000;
/**
 * Repeats of a signal within this period count as one signal, in ms.
 * Repeats occur if it is sent twice, or sent to all processes.
 */
export const DUPLICATE_WINDOW = 300;
/** How long the watchdog process may take to start, in ms. */
const START_TIMEOUT = 20_000;

/**
 * An instruction from the CLI to its watchdog process.
 * An IPC message is an array with at most one instruction of each kind, which the watchdog applies together.
 */
export type Instruction =
  /** Says whether the CLI is starting a child process: see `Guard.whileSpawning`. */
  | { readonly kind: 'spawning'; readonly isSpawning: boolean }
  /** Names the command's process, which is the root of the process tree. */
  | { readonly kind: 'root'; readonly pid: number }
  /** Sets when to kill the process tree, in ms on the machine's clock. */
  | { readonly kind: 'deadline'; readonly until: number }
  /** Sends a signal to the process tree. The watchdog answers with a `signalled` report. */
  | { readonly kind: 'signal'; readonly signal: NodeJS.Signals }
  /**
   * Forwards a signal that the CLI received, unless the command's processes have already received it.
   * `hasGroupHeard` says whether the CLI's whole process group has received the signal.
   */
  | { readonly kind: 'forward'; readonly signal: NodeJS.Signals; readonly hasGroupHeard: boolean }
  /** Requests `remaining` reports periodically, until all of the command's processes have exited. */
  | { readonly kind: 'report' };

/** The kinds of instructions that a restarted watchdog needs again. */
const LASTING: ReadonlySet<Instruction['kind']> = new Set(['root', 'deadline', 'report']);

/** An IPC message from the watchdog to the CLI. The first is either `ready` or `failed`. */
export type Report =
  /** `now` is the time on the watchdog's clock. */
  | { readonly kind: 'ready'; readonly now: number }
  | { readonly kind: 'failed'; readonly reason: string }
  /** Lists the processes that have received the signal of a `signal` instruction. */
  | { readonly kind: 'signalled'; readonly processes: readonly string[] }
  /** Lists the command's processes that are still running. */
  | { readonly kind: 'remaining'; readonly processes: readonly string[] };

/** The watchdog process could not be started, for example because the process limit was reached. */
export class GuardError extends Error {}

/**
 * Controls the watchdog process (guard-process.ts), which terminates the command if the CLI cannot.
 * Restarts a killed watchdog.
 */
export class Guard {
  /** The id of this run. The watchdog recognises the command's descendants by this id in their environment. */
  readonly run = randomUUID();
  /** Receives the processes that the watchdog has signalled for a `signal` instruction. */
  onSignalled: ((processes: readonly string[]) => void) | undefined;
  #process!: ChildProcess;
  /**
   * The instructions to send when the watchdog starts or restarts: the lasting ones, such as the deadline, and any
   * undelivered ones. Has the latest instruction of each kind.
   */
  readonly #pending = new Map<Instruction['kind'], Instruction>();
  /**
   * How far the watchdog's clock is ahead of the CLI's, in ms.
   * It is never overestimated, so the command is never killed late.
   */
  #offset = 0;
  #isReady = false;
  #onReady: (() => void) | undefined;
  #failure: Error | undefined;
  #onFailure: ((error: Error) => void) | undefined;
  #onRemaining: ((left: readonly string[]) => void) | undefined;
  #isClosed = false;

  /** @param killedMessage - the line that the watchdog logs if the CLI is killed */
  constructor(private readonly killedMessage: string) {
    this.#start();
  }

  #start(): void {
    if (this.#isClosed) return;

    const args = [...process.execArgv, require.resolve('./guard-process'), this.run, this.killedMessage];
    const stdio = stdioFor(['ignore', 'ignore', 'inherit', 'ipc'], []);
    // The watchdog gets its own session, so that it outlives the CLI's process group.
    this.#process = spawn(process.execPath, args, { stdio, detached: true, windowsHide: true });

    this.#process.on('message', (report: Report) => this.#onReport(report));
    this.#process.on('error', (error) => this.#fail(error));
    this.#process.on('close', (code) => {
      this.#isReady = false;
      if (code) this.#fail(new Error(`it exited with code ${code}`));
      else if (!this.#isClosed) setTimeout(() => this.#start(), 100); // the watchdog was killed by a signal
    });
  }

  #fail(error: Error): void {
    this.#failure = error;
    this.#onFailure?.(error);
  }

  #onReport(report: Report): void {
    switch (report.kind) {
      case 'ready':
        this.#onStarted(report.now);
        break;
      case 'failed':
        this.#fail(new Error(report.reason));
        break;
      case 'signalled':
        this.onSignalled?.(report.processes);
        break;
      case 'remaining':
        this.#onRemaining?.(report.processes);
        break;
    }
  }

  /** @param now - the time on the watchdog's clock */
  #onStarted(now: number): void {
    if (!HAS_MACHINE_CLOCK) this.#offset = now - machineNow();
    this.#isReady = true;
    this.#deliver([...this.#pending.values()]);
    this.#onReady?.();
  }

  /** Resolves when the watchdog is ready to terminate a command. @throws GuardError, or the abort reason of `signal` */
  async ready(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();

    const started = new Promise<void>((resolve, reject) => {
      this.#onReady = resolve;
      this.#onFailure = ({ message }) =>
        reject(new GuardError(`cannot start the watchdog process for the command: ${message}`));
      signal.addEventListener('abort', () => reject(signal.reason as Error));
      if (this.#isReady) resolve();
      else if (this.#failure) this.#onFailure(this.#failure);
    });

    const timer = setTimeout(
      () => this.#fail(new Error(`it did not answer within ${START_TIMEOUT} ms`)),
      START_TIMEOUT,
    );
    await started.finally(() => clearTimeout(timer));
  }

  /** Sends the instructions in one message. */
  send(...instructions: Instruction[]): void {
    for (const instruction of instructions) this.#pending.set(instruction.kind, instruction);
    if (this.#isReady && this.#process.connected) this.#deliver(instructions);
  }

  /**
   * Starts a child process. Ctrl+Z can stop that child before it has executed its program, and Node.js blocks until it
   * has. The CLI would then handle no signal, so the watchdog resumes the child.
   * Never start the command in this way: it could be resumed while the CLI is suspended, and run without its lock.
   */
  whileSpawning<T>(start: () => T): T {
    this.send({ kind: 'spawning', isSpawning: true });
    try {
      return start();
    } finally {
      this.send({ kind: 'spawning', isSpawning: false });
    }
  }

  #deliver(instructions: readonly Instruction[]): void {
    // If sending fails, the watchdog process has just died. Keep the instructions and resend them after the restart,
    // unless newer ones have replaced them.
    const onSent = (error: Error | null): void => {
      if (!error) return;
      for (const instruction of instructions) this.#pending.getOrInsert(instruction.kind, instruction);
    };
    const message = instructions.map((instruction) => this.#toWatchdogClock(instruction));
    this.#process.send(message, onSent);

    for (const kind of this.#pending.keys()) {
      if (!LASTING.has(kind)) this.#pending.delete(kind);
    }
  }

  /** Converts a deadline to the watchdog's clock. Returns other instructions unchanged. */
  #toWatchdogClock(instruction: Instruction): Instruction {
    if (instruction.kind !== 'deadline') return instruction;
    return { kind: 'deadline', until: instruction.until + this.#offset };
  }

  /** Resolves when the command's whole process tree has exited. Until then, calls `onRemaining` periodically. */
  allEnded(onRemaining: (left: readonly string[]) => void): Promise<void> {
    return new Promise((resolve) => {
      this.#onFailure = () => resolve(); // the watchdog cannot restart: the command may have deleted nestlock's files
      this.#onRemaining = (left) => {
        if (left.length === 0) resolve();
        else onRemaining(left);
      };
      this.send({ kind: 'report' });
    });
  }

  async end(): Promise<void> {
    this.#isClosed = true;
    if (this.#process.pid === undefined) return;

    const wasRunning = this.#process.kill('SIGKILL');
    if (wasRunning) await once(this.#process, 'exit');
  }
}
