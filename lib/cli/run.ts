import { subscribe } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../core/backend';
import { systemClock } from '../core/runtime/clock';
import { forgetCommand } from '../core/input/command-advice';
import { LockError, LockLostError, LockTimeoutError, LockUnavailableError } from '../core/errors';
import type { Lock } from '../core/lock';
import type { LockService } from '../core/lock-service';
import type { Order } from './arguments';
import { runCommand } from './command';
import { StoppedError } from './deadline';
import { Guard, GuardError } from './guard';
import { labelOf, type Say } from './output';
import { signals } from './signals';

/** Exit codes of our own. Two are those of sysexits.h for a temporary failure and a broken protocol, two those of shells. */
export const Code = { notRun: 75, lost: 76, misused: 2, notExecutable: 126, notFound: 127 } as const;

/** How long to wait before the next try if the store is away, in ms. */
const PAUSE = 500;

/** The command has failed, or was told to end: then its exit code may be 0. */
class CommandError extends Error {
  constructor(readonly code: number) {
    super(`The command ended with the exit code ${code}`);
  }
}

/** Runs the command under its lock. Resolves with the exit code. */
export function run(locks: LockService, order: Order, say: Say): Promise<number> {
  countFromFirstTry(order.backend);
  return new Run(locks, order, say).result();
}

/** The work that another process does while the store is away for this one must not be done again. */
function countFromFirstTry(backend: LockBackend): void {
  const recall = backend.recall?.bind(backend);
  let first: number | undefined;
  if (recall)
    backend.recall = async (...call) => {
      const { now, began } = await recall(...call);
      return { now: (first ??= now), began };
    };
}

class Run {
  readonly #shown: string;
  /** Whether the store has ever said that the lock is held. */
  #hasAnswered = false;
  #isRunning = false;
  #hasSucceeded = false;
  /** Starts while this process connects, for the command. Ended if it has to wait, since it needs some 40 MB. */
  #guard: Guard | undefined;

  constructor(
    private readonly locks: LockService,
    private readonly order: Order,
    private readonly say: Say,
  ) {
    this.#shown = JSON.stringify(order.key);
    subscribe('nestlock:contended', () => void this.#announce());
  }

  async result(): Promise<number> {
    try {
      return await this.#runOnceAvailable();
    } catch (error) {
      return this.#explain(error);
    } finally {
      await this.#guard?.end();
    }
  }

  /** What is only good to know. */
  #tell(...message: Parameters<Say>): void {
    if (!this.order.quiet) this.say(...message);
  }

  async #announce(): Promise<void> {
    this.#hasAnswered = true;
    void this.#guard?.end();
    this.#guard = undefined;
    if (this.order.skip || this.#isRunning) return;
    const holder = await this.locks.whoHolds(this.order.key);
    const label = labelOf(holder ?? { label: undefined });
    this.#tell('waiting', `waiting for the lock ${this.#shown}, held by ${label}`, { holder: holder?.label });
  }

  /** Goes on waiting while the store is away. */
  async #runOnceAvailable(): Promise<number> {
    const { wait, isPatient, backend } = this.order;
    const until = systemClock.now() + wait;
    const file = backend.newFile;
    if (file) this.#tell('new file', `creating the lock file ${file}`, { file });
    this.#guard = this.#startGuard();
    for (let told = ''; ;) {
      try {
        return await this.#run(Math.max(0, until - systemClock.now()));
      } catch (error) {
        const mayWait = !this.#isRunning && (isPatient || this.#hasAnswered);
        if (!mayWait || !(error instanceof LockUnavailableError)) throw error;
        if (!this.#hasAnswered) await backend.open?.(); // rejects if it can never work
        if (systemClock.now() >= until) throw error;
        const { message } = error;
        if (message !== told) this.say('waiting', `waiting for the store. ${message}`, { message });
        told = message;
      }
      await sleep(PAUSE, undefined, { signal: signals.waiting });
    }
  }

  async #run(waitTimeout: number): Promise<number> {
    const { key, command, once, ttl, mode, permits, prefix, table } = this.order;
    const label = `${hostname()}/${process.pid}/${command.isScript ? 'sh' : command.words[0]!}`.slice(0, 256);
    const options = { waitTimeout, ttl, label, signal: signals.waiting };
    const work = (lock: Lock): Promise<void> => this.#work(lock);
    if (once === undefined) {
      await this.locks.run(key, work, { ...options, mode, permits });
      return 0;
    }
    const { ran } = await this.locks.once(key, work, { ...options, remember: once });
    const again = forgetCommand(key, { prefix, table });
    if (!ran) this.#tell('done before', `not run, since it was done before: ${this.#shown}. To run it again: ${again}`);
    return 0;
  }

  async #work(lock: Lock): Promise<void> {
    const { command, ttl } = this.order;
    this.#hasAnswered = true;
    this.#tell('acquired', `has the lock ${this.#shown}`);
    const guard = this.#guard ?? this.#startGuard();
    this.#guard = undefined; // it is that of the command now
    try {
      await guard.listens(signals.waiting);
      signals.waiting.throwIfAborted(); // since the lock was granted
      if (!lock.held) throw new LockUnavailableError('The lock ended before the command began: the store is too slow.');
      this.#isRunning = true;
      this.#finish(await runCommand(command, { lock, ttl }, guard, (left) => this.#onLeft(left)));
    } finally {
      await guard.end();
    }
  }

  #startGuard(): Guard {
    return new Guard(this.say.line('killed', `has died, so all that it has run with the lock ${this.#shown} is ended`));
  }

  /** @throws CommandError unless the command has succeeded */
  #finish(code: number): void {
    const { wasInterrupted } = signals;
    if (wasInterrupted && code === 0 && this.order.once !== undefined)
      this.#tell('interrupted', `not remembered as done, since the command was told to end: ${this.#shown}`);
    if (wasInterrupted || code !== 0) throw new CommandError(code);
    this.#hasSucceeded = true;
  }

  #onLeft = (left: readonly string[]): void => {
    this.#onLeft = () => undefined;
    this.#tell('left', `keeps the lock ${this.#shown}, since others are left: ${left.join(', ')}`, { left });
  };

  /** @throws the error if it is not one of the command */
  #explain(error: unknown): number {
    const { command, once, skip } = this.order;
    if (error instanceof CommandError) return error.code;
    if (signals.code !== undefined && !this.#isRunning) return signals.code;
    if (error instanceof LockTimeoutError) {
      const { holder } = error;
      const text = `not run: ${holder ?? 'another process'} holds the lock ${this.#shown}`;
      if (skip) this.#tell('busy', text, { holder });
      else this.say('busy', text, { holder });
      return skip ? 0 : Code.notRun;
    }
    if (error instanceof StoppedError) {
      this.say('lost', `stopped the command. ${error.message}`, { reason: error.reason });
      return Code.lost;
    }
    if (this.#hasSucceeded && (error instanceof LockLostError || error instanceof LockUnavailableError)) {
      const isKnown = error instanceof LockUnavailableError; // it says what became of the work
      const message = isKnown
        ? error.message
        : `The work was done${once === undefined ? '' : ', but may be repeated'}. ${error.message}`;
      this.say('warning', message, { message });
      return 0;
    }
    if (error instanceof GuardError) {
      this.say('error', error.message, { message: error.message });
      return Code.notRun;
    }
    const { code } = error as NodeJS.ErrnoException;
    if (!this.#isRunning || code === undefined || error instanceof LockError) throw error;
    const shown = JSON.stringify(command.words[0]);
    const reasons: Readonly<Record<string, string>> = {
      ENOENT: `. There is no such program. For a line of the shell, write -c before it, and quotes: -c '${command.words[0]} …'`,
      EACCES: '. It is no program, or must be made executable',
    };
    const advice = reasons[code] ?? '';
    this.say('error', `cannot run ${shown} (${code})${advice}`, { code });
    return code === 'ENOENT' ? Code.notFound : Code.notExecutable;
  }
}
