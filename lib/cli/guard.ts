import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { HAS_MACHINE_CLOCK, machineNow } from '../core/runtime/clock';
import { filesFor } from './files';

/** How long a command may take to end after `nestlock` was killed or has lost the lock, in ms. Then it is killed. */
export const END_WITHIN = 10_000;
/** How long the guard may take to start, in ms. */
const START_WITHIN = 20_000;

/** What the guard is told. */
export interface Order {
  /** The pid of the command. */
  readonly first?: number | undefined;
  /** When all that the command has started is killed, on the clock of the machine. */
  readonly until?: number | undefined;
  /** A signal for all of it. */
  readonly tell?: NodeJS.Signals;
  /** The same, unless the signal has come to all of it already. */
  readonly pass?: NodeJS.Signals;
  /** With `pass`: whether it has come to those in the group of `nestlock`. */
  readonly hasGroupHeard?: boolean;
  /** To report who is left, and when nobody is. */
  readonly report?: true | undefined;
}

/** What the guard says: first that it listens, then the names of those that are left. */
export interface Report {
  readonly left?: readonly string[];
  /** In the first report: the time on the guard's clock, or why the guard cannot work. */
  readonly now?: number;
  readonly failure?: string;
}

/** The guard could not be started, for example since there are too many processes. */
export class GuardError extends Error {}

/** The process that ends a command if this one cannot. Started again if somebody ends it. See guard-process.ts. */
export class Guard {
  /** What the environment of all that the command starts must contain. */
  readonly run = randomUUID();
  #process!: ChildProcess;
  /** What each new one has to know, and what none has been told yet. */
  #state: Order = {};
  /** How far the guard's clock is ahead, in ms. The estimate is never too high, so the guard is never late. */
  #offset = 0;
  #isListening = false;
  #onListening: (() => void) | undefined;
  #failure: Error | undefined;
  #onFailure: ((error: Error) => void) | undefined;
  #onLeft: ((left: readonly string[]) => void) | undefined;
  #isOver = false;

  /** @param farewell - what it writes if this process is killed */
  constructor(private readonly farewell: string) {
    this.#start();
  }

  #start(): void {
    if (this.#isOver) return;
    const args = [...process.execArgv, require.resolve('./guard-process'), this.run, this.farewell];
    const stdio = filesFor(['ignore', 'ignore', 'inherit', 'ipc'], []);
    // In a session of its own, so that it outlives our group.
    this.#process = spawn(process.execPath, args, { stdio, detached: true, windowsHide: true });
    this.#process.on('message', (report: Report) => this.#onReport(report));
    this.#process.on('error', (error) => this.#fail(error));
    this.#process.on('close', (code) => {
      this.#isListening = false;
      if (code) this.#fail(new Error(`it ended with the exit code ${code}`));
      else if (!this.#isOver) setTimeout(() => this.#start(), 100); // somebody has killed it
    });
  }

  #fail(error: Error): void {
    this.#failure = error;
    this.#onFailure?.(error);
  }

  #onReport({ left, now, failure }: Report): void {
    if (left) return this.#onLeft?.(left);
    if (now === undefined) return this.#fail(new Error(failure));
    if (!HAS_MACHINE_CLOCK) this.#offset = now - machineNow();
    this.#isListening = true;
    this.#deliver(this.#state);
    this.#onListening?.();
  }

  /** Resolves when it can end a command. @throws GuardError, and the reason of the signal */
  async listens(signal: AbortSignal): Promise<void> {
    const patience = AbortSignal.any([signal, AbortSignal.timeout(START_WITHIN)]);
    await new Promise<void>((resolve, reject) => {
      this.#onListening = resolve;
      this.#onFailure = ({ message }) =>
        reject(new GuardError(`cannot start the process that would end the command: ${message}`));
      patience.addEventListener('abort', () => {
        if (signal.aborted) reject(signal.reason as Error);
        else this.#onFailure?.(new Error(`it did not answer within ${START_WITHIN} ms`));
      });
      if (this.#isListening) resolve();
      else if (this.#failure) this.#onFailure(this.#failure);
    });
  }

  send(order: Order): void {
    this.#state = { ...this.#state, ...order };
    if (this.#isListening && this.#process.connected) this.#deliver(order);
  }

  #deliver(order: Order): void {
    // It may have died unnoticed. That is no failure: the next one is told.
    const message = { ...order, until: order.until && order.until + this.#offset };
    this.#process.send(message, (error) => error && (this.#state = { ...order, ...this.#state }));
    const { first, until, report } = this.#state;
    this.#state = { first, until, report };
  }

  /** Resolves when all that the command has started has ended. Until then, calls `onLeft` now and then. */
  allEnded(onLeft: (left: readonly string[]) => void): Promise<void> {
    return new Promise((resolve) => {
      this.#onFailure = () => resolve(); // its files are gone: the command may have removed them
      this.#onLeft = (left) => (left.length === 0 ? resolve() : onLeft(left));
      this.send({ report: true });
    });
  }

  async end(): Promise<void> {
    this.#isOver = true;
    if (this.#process.kill('SIGKILL')) await once(this.#process, 'exit');
  }
}
