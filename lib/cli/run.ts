import { subscribe } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../core/backend';
import { systemClock } from '../core/runtime/clock';
import { forgetCommand } from '../core/input/command-advice';
import { LockError, LockLostError, LockTimeoutError, LockUnavailableError } from '../core/errors';
import { withoutSecrets } from '../core/input/checks';
import type { Lock } from '../core/lock';
import type { LockService } from '../core/lock-service';
import type { CliOptions } from './arguments';
import { runCommand } from './command';
import { StoppedError } from './deadline';
import { Guard, GuardError } from './guard';
import { labelOf, type Log } from './output';
import { signals } from './signals';

/**
 * The CLI's own exit codes. 75 and 76 are EX_TEMPFAIL and EX_PROTOCOL from sysexits.h.
 * 126 and 127 follow the shell convention.
 */
export const ExitCode = { notRun: 75, lost: 76, usage: 2, notExecutable: 126, notFound: 127 } as const;

/** The delay before a retry while the store is unavailable, in ms. */
const RETRY_DELAY = 500;

/** The command failed or was asked to terminate. A command that was asked to terminate may still exit with code 0. */
class CommandError extends Error {
  constructor(readonly code: number) {
    super(`The command ended with the exit code ${code}`);
  }
}

/** Runs the command under its lock. Resolves with the exit code. */
export function run(locks: LockService, args: CliOptions, log: Log): Promise<number> {
  countFromFirstAttempt(args.backend);
  return new Run(locks, args, log).result();
}

/**
 * Patches `backend.recall()` to always return the store time of its first reply, so that the `--once` period counts
 * from the first attempt. Otherwise, a retry could repeat work that another process did while the store was
 * unavailable to this one.
 */
function countFromFirstAttempt(backend: LockBackend): void {
  const recall = backend.recall?.bind(backend);
  if (!recall) return;

  let first: number | undefined;
  backend.recall = async (...call) => {
    const record = await recall(...call);
    first ??= record.now;
    return { ...record, now: first };
  };
}

class Run {
  readonly #quotedKey: string;
  /** Whether the store has ever replied to a lock request, by granting the lock or reporting it as held. */
  #hasAnswered = false;
  #isRunning = false;
  #hasSucceeded = false;
  /**
   * The watchdog process, started while the CLI connects.
   * It uses about 40 MB, so it is terminated if the CLI has to wait for the lock.
   */
  #guard: Guard | undefined;

  constructor(
    private readonly locks: LockService,
    private readonly args: CliOptions,
    private readonly log: Log,
  ) {
    this.#quotedKey = JSON.stringify(args.key);
    subscribe('nestlock:contended', () => void this.#onContended());
  }

  async result(): Promise<number> {
    try {
      return await this.#runOnceAvailable();
    } catch (error) {
      return this.#exitCodeOf(error);
    } finally {
      await this.#guard?.end();
    }
  }

  /** Logs a message unless `--quiet` is set. */
  #info(...message: Parameters<Log>): void {
    if (!this.args.quiet) this.log(...message);
  }

  async #onContended(): Promise<void> {
    this.#hasAnswered = true;
    void this.#guard?.end();
    this.#guard = undefined;

    if (this.args.skip || this.#isRunning) return;
    const holder = await this.locks.whoHolds(this.args.key);
    const label = labelOf(holder ?? { label: undefined });
    this.#info('waiting', `waiting for the lock ${this.#quotedKey}, held by ${label}`, { holder: holder?.label });
  }

  /** Runs the command under its lock, and retries while the store is unavailable. */
  async #runOnceAvailable(): Promise<number> {
    const { wait, waitsForStore, backend } = this.args;
    const until = systemClock.now() + wait;

    const file = backend.newFile;
    if (file) this.#info('new file', `creating the lock file ${file}`, { file });
    this.#guard = this.#startGuard();

    let lastMessage = '';
    for (;;) {
      try {
        return await this.#run(Math.max(0, until - systemClock.now()));
      } catch (error) {
        const mayWait = !this.#isRunning && (waitsForStore || this.#hasAnswered);
        if (!mayWait || !(error instanceof LockUnavailableError)) throw error;
        if (!this.#hasAnswered) await backend.open?.(); // rejects if the error is permanent
        if (systemClock.now() >= until) throw error;

        const { message } = error;
        if (message !== lastMessage) this.log('waiting', `waiting for the store. ${message}`, { message });
        lastMessage = message;
      }

      await sleep(RETRY_DELAY, undefined, { signal: signals.waiting });
    }
  }

  async #run(waitTimeout: number): Promise<number> {
    const { key, command, once, ttl, mode, permits, prefix, table, hasUrlOption } = this.args;
    const program = command.isScript ? 'sh' : command.words[0]!;
    const label = `${hostname()}/${process.pid}/${program}`.slice(0, 256);
    const maxHold = Infinity; // a command may run for long, which needs no warning
    const options = { waitTimeout, ttl, maxHold, label, signal: signals.waiting };
    const work = (lock: Lock): Promise<void> => this.#work(lock);

    if (once === undefined) {
      await this.locks.run(key, work, { ...options, mode, permits });
      return 0;
    }

    const { ran } = await this.locks.once(key, work, { ...options, remember: once });
    if (!ran) {
      const withUrl = hasUrlOption ? ', with the same --url' : ''; // the URL may contain a password
      const again = `To run it again${withUrl}: ${forgetCommand(key, { prefix, table })}`;
      this.#info('done before', `not run, since it was done before: ${this.#quotedKey}. ${again}`);
    }
    return 0;
  }

  async #work(lock: Lock): Promise<void> {
    this.#hasAnswered = true;
    this.#info('acquired', `has the lock ${this.#quotedKey}`);

    const guard = this.#guard ?? this.#startGuard();
    this.#guard = undefined; // from now on, only this method terminates the watchdog process

    try {
      await guard.ready(signals.waiting);
      signals.waiting.throwIfAborted(); // a signal may have arrived since the lock was granted
      if (!lock.held) throw new LockUnavailableError('The lock ended before the command began: the store is too slow.');

      this.#isRunning = true;
      const code = await runCommand(this.args.command, lock, guard, (left) => this.#onRemaining(left), this.log);
      this.#finish(code);
    } finally {
      await guard.end();
    }
  }

  #startGuard(): Guard {
    return new Guard(
      this.log.line('killed', `was killed, so the command that ran with the lock ${this.#quotedKey} was terminated`),
    );
  }

  /** @throws CommandError unless the command has succeeded */
  #finish(code: number): void {
    const { wasInterrupted } = signals;
    if (wasInterrupted && code === 0 && this.args.once !== undefined) {
      this.#info('interrupted', `not remembered as done, since the command was told to end: ${this.#quotedKey}`);
    }

    if (wasInterrupted || code !== 0) throw new CommandError(code);
    this.#hasSucceeded = true;
  }

  #onRemaining = (left: readonly string[]): void => {
    this.#onRemaining = () => undefined;
    const text = `keeps the lock ${this.#quotedKey}, because child processes are still running: ${left.join(', ')}`;
    const advice = signals.received.has('SIGINT') ? '. Press Ctrl+C again to terminate them' : '';
    this.log('left', text + advice, { left });
  };

  /** Logs the error and returns its exit code. Rethrows errors that are unrelated to running the command. */
  #exitCodeOf(error: unknown): number {
    if (error instanceof CommandError) return error.code;
    if (signals.code !== undefined && !this.#isRunning) return signals.code;
    if (error instanceof LockTimeoutError) return this.#reportBusy(error);

    if (error instanceof StoppedError) {
      this.log('lost', `stopped the command. ${error.message}`, { reason: error.reason });
      return ExitCode.lost;
    }
    if (this.#hasSucceeded && (error instanceof LockLostError || error instanceof LockUnavailableError)) {
      this.#warnAfterSuccess(error);
      return 0;
    }
    if (error instanceof GuardError) {
      this.log('error', error.message, { message: error.message });
      return ExitCode.notRun;
    }

    const { code } = error as NodeJS.ErrnoException;
    const isSpawnError = this.#isRunning && code !== undefined && !(error instanceof LockError);
    if (!isSpawnError) throw error;
    return this.#reportSpawnError(code);
  }

  /** Logs who holds the lock, and returns the exit code. */
  #reportBusy({ holder }: LockTimeoutError): number {
    const text = `not run: ${holder ?? 'another process'} holds the lock ${this.#quotedKey}`;
    if (this.args.skip) {
      this.#info('busy', text, { holder });
      return 0;
    }

    this.log('busy', text, { holder });
    return ExitCode.notRun;
  }

  /** Logs a lock error that occurred although the command has succeeded. */
  #warnAfterSuccess(error: LockLostError | LockUnavailableError): void {
    const isKnown = error instanceof LockUnavailableError; // its message already says that the work was done
    const caveat = this.args.once === undefined ? '' : ', but may be repeated';
    const message = isKnown ? error.message : `The work was done${caveat}. ${error.message}`;
    this.log('warning', message, { message });
  }

  /** Logs why the command could not be started, and returns the exit code. */
  #reportSpawnError(code: string): number {
    const program = withoutSecrets(this.args.command.words[0]!); // may be a whole command line, or `URL=…`
    const shown = JSON.stringify(program);
    const reasons: Readonly<Record<string, string>> = {
      ENOENT:
        '. There is no such program. To run a shell command line, quote it and pass it with -c, ' +
        `as in -c '${program} …'`,
      EACCES: '. The file is not a program, or is not executable',
    };
    const advice = reasons[code] ?? '';

    this.log('error', `cannot run ${shown} (${code})${advice}`, { code });
    return code === 'ENOENT' ? ExitCode.notFound : ExitCode.notExecutable;
  }
}
