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

/** An IPC message from the CLI to its watchdog process. */
export interface Instruction {
  /** The pid of the command. */
  readonly first?: number | undefined;
  /** When to kill the command's process tree, in ms on the machine's clock. */
  readonly until?: number | undefined;
  /** A signal to send to the process tree. */
  readonly tell?: NodeJS.Signals;
  /**
   * A signal that the CLI received. The watchdog forwards it, unless the command's processes have already received it.
   */
  readonly pass?: NodeJS.Signals;
  /** Whether the CLI's whole process group has already received the signal in `pass`. */
  readonly hasGroupHeard?: boolean;
  /** Asks the watchdog to list the command's running processes periodically, until all have exited. */
  readonly report?: true | undefined;
  /** Whether the CLI is starting a child process: see `Guard.whileSpawning`. */
  readonly isSpawning?: boolean;
}

/**
 * An IPC message from the watchdog to the CLI. The first says whether the watchdog is ready.
 * Later ones list the command's processes.
 */
export interface Report {
  readonly left?: readonly string[];
  /** The processes that have received the signal in `tell`. */
  readonly told?: readonly string[];
  /**
   * The first report has either `now`, the time on the watchdog's clock, or `failure`, the reason why the
   * watchdog cannot work.
   */
  readonly now?: number;
  readonly failure?: string;
}

/** The watchdog process could not be started, for example because the process limit was reached. */
export class GuardError extends Error {}

/**
 * Controls the watchdog process (guard-process.ts), which terminates the command if the CLI cannot.
 * Restarts a killed watchdog.
 */
export class Guard {
  /** The id of this run. The watchdog recognises the command's descendants by this id in their environment. */
  readonly run = randomUUID();
  /** Receives the processes that the watchdog has signalled for a `tell` instruction. */
  onTold: ((processes: readonly string[]) => void) | undefined;
  #process!: ChildProcess;
  /**
   * The instructions to send when the watchdog starts or restarts: the lasting ones, such as the deadline, and any
   * undelivered ones.
   */
  #state: Instruction = {};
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

  #onReport({ left, told, now, failure }: Report): void {
    if (told) {
      this.onTold?.(told);
      return;
    }
    if (left) {
      this.#onRemaining?.(left);
      return;
    }
    if (now === undefined) {
      this.#fail(new Error(failure));
      return;
    }

    if (!HAS_MACHINE_CLOCK) this.#offset = now - machineNow();
    this.#isReady = true;
    this.#deliver(this.#state);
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

  send(instruction: Instruction): void {
    this.#state = { ...this.#state, ...instruction };
    if (this.#isReady && this.#process.connected) this.#deliver(instruction);
  }

  /**
   * Starts a child process. Ctrl+Z can stop that child before it has executed its program, and Node.js blocks until it
   * has. The CLI would then handle no signal, so the watchdog resumes the child.
   * Never start the command in this way: it could be resumed while the CLI is suspended, and run without its lock.
   */
  whileSpawning<T>(start: () => T): T {
    this.send({ isSpawning: true });
    try {
      return start();
    } finally {
      this.send({ isSpawning: false });
    }
  }

  #deliver(instruction: Instruction): void {
    // If sending fails, the watchdog process has just died. Keep the instruction and resend it after the restart.
    const onSent = (error: Error | null): void => {
      if (error) this.#state = { ...instruction, ...this.#state };
    };
    const message = { ...instruction, until: instruction.until && instruction.until + this.#offset };
    this.#process.send(message, onSent);

    const { first, until, report } = this.#state;
    this.#state = { first, until, report };
  }

  /** Resolves when the command's whole process tree has exited. Until then, calls `onRemaining` periodically. */
  allEnded(onRemaining: (left: readonly string[]) => void): Promise<void> {
    return new Promise((resolve) => {
      this.#onFailure = () => resolve(); // the watchdog cannot restart: the command may have deleted nestlock's files
      this.#onRemaining = (left) => {
        if (left.length === 0) resolve();
        else onRemaining(left);
      };
      this.send({ report: true });
    });
  }

  async end(): Promise<void> {
    this.#isClosed = true;
    if (this.#process.pid === undefined) return;

    const wasRunning = this.#process.kill('SIGKILL');
    if (wasRunning) await once(this.#process, 'exit');
  }
}
