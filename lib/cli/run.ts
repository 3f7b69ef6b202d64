import { subscribe } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { systemClock } from '../core/runtime/clock';
import { forgetCommand } from '../core/input/command-advice';
import { LockUnavailableError } from '../core/errors';
import type { Lock } from '../core/lock';
import type { LockService } from '../core/lock-service';
import type { CliOptions } from './arguments';
import { runCommand } from './command';
import { CommandError, exitCodeOf } from './exit-codes';
import { labelOf, type Log } from './output';
import { retryWhileUnavailable } from './retries';
import { RunState } from './run-state';
import { signals } from './signals';
import { StandbyGuard } from './standby-guard';

/** Runs the command under its lock. Resolves with the exit code. */
export function run(locks: LockService, args: CliOptions, log: Log): Promise<number> {
  return new Run(locks, new RunState(args, log)).result();
}

class Run {
  readonly #standby: StandbyGuard;

  constructor(
    private readonly locks: LockService,
    private readonly state: RunState,
  ) {
    const killed = `was killed, so the command that ran with the lock ${state.quotedKey} was terminated`;
    this.#standby = new StandbyGuard(state.log.line('killed', killed));
    subscribe('nestlock:contended', () => void this.#onContended());
  }

  async result(): Promise<number> {
    const { state } = this;
    const until = systemClock.now() + state.args.wait;

    try {
      const file = state.args.backend.newFile;
      if (file) state.info('new file', `creating the lock file ${file}`, { file });

      this.#standby.start();
      await retryWhileUnavailable(state, until, (waitTimeout) => this.#attempt(waitTimeout));
      return 0;
    } catch (error) {
      return exitCodeOf(state, error);
    } finally {
      await this.#standby.end();
    }
  }

  async #onContended(): Promise<void> {
    const { state } = this;
    state.hasAnswered = true;
    void this.#standby.end();

    if (state.args.skip || state.hasStarted) return;
    const holder = await this.locks.whoHolds(state.args.key);
    const label = labelOf(holder ?? { label: undefined });
    state.info('waiting', `waiting for the lock ${state.quotedKey}, held by ${label}`, { holder: holder?.label });
  }

  async #attempt(waitTimeout: number): Promise<void> {
    const { key, command, once, ttl, mode, permits, prefix, table, hasUrlOption } = this.state.args;
    const program = command.isScript ? 'sh' : command.words[0]!;
    const label = `${hostname()}/${process.pid}/${program}`.slice(0, 256);
    const maxHold = Infinity; // a command may run for long, which needs no warning
    const options = { waitTimeout, ttl, maxHold, label, signal: signals.waiting };
    const work = (lock: Lock): Promise<void> => this.#work(lock);

    if (once === undefined) {
      await this.locks.run(key, work, { ...options, mode, permits });
      return;
    }

    const { ran } = await this.locks.once(key, work, { ...options, remember: once });
    if (ran) return;

    const withUrl = hasUrlOption ? ', with the same --url' : ''; // the URL may contain a password
    const again = `To run it again${withUrl}: ${forgetCommand(key, { prefix, table })}`;
    this.state.info('done before', `not run, since it was done before: ${this.state.quotedKey}. ${again}`);
  }

  async #work(lock: Lock): Promise<void> {
    const { state } = this;
    state.hasAnswered = true;
    state.info('acquired', `has the lock ${state.quotedKey}`);

    const guard = this.#standby.take();
    try {
      await guard.ready(signals.waiting);
      signals.waiting.throwIfAborted(); // a signal may have arrived since the lock was granted
      if (!lock.held) throw new LockUnavailableError('The lock ended before the command began: the store is too slow.');

      state.hasStarted = true;
      const code = await runCommand(state.args.command, lock, guard, (left) => this.#onRemaining(left), state.log);
      this.#finish(code);
    } finally {
      await guard.end();
    }
  }

  /** @throws CommandError unless the command has succeeded */
  #finish(code: number): void {
    const { state } = this;
    const { wasInterrupted } = signals;
    if (wasInterrupted && code === 0 && state.args.once !== undefined) {
      state.info('interrupted', `not remembered as done, since the command was told to end: ${state.quotedKey}`);
    }

    if (wasInterrupted || code !== 0) throw new CommandError(code);
    state.hasSucceeded = true;
  }

  #onRemaining = (left: readonly string[]): void => {
    this.#onRemaining = () => undefined;
    const { quotedKey, log } = this.state;
    const text = `keeps the lock ${quotedKey}, because child processes are still running: ${left.join(', ')}`;
    const advice = signals.received.has('SIGINT') ? '. Press Ctrl+C again to terminate them' : '';
    log('left', text + advice, { left });
  };
}
