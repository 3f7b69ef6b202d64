import { convertProcessSignalToExitCode } from 'node:util';

/** Windows has no signals: it only emulates a few, and sending any of them kills the process. */
export const IS_WINDOWS = process.platform === 'win32';

/** Signals that ask a program to terminate. */
export const TERMINATING: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
/** Other signals that terminate a program unless it handles them. */
const FATAL_BY_DEFAULT: readonly NodeJS.Signals[] = [
  'SIGUSR1',
  'SIGUSR2',
  'SIGALRM',
  'SIGVTALRM',
  'SIGXCPU',
  'SIGIO',
  'SIGPWR',
  'SIGSTKFLT',
];
const HARMLESS: readonly NodeJS.Signals[] = ['SIGCONT', 'SIGWINCH'];

/** The signals that are forwarded to the command. SIGTSTP is handled separately, because it also suspends the CLI. */
const SIGNALS = [...TERMINATING, ...FATAL_BY_DEFAULT, ...HARMLESS];

/**
 * Handles the CLI's signals. Before the command starts, a signal aborts the wait for the lock.
 * Afterwards, signals are forwarded.
 */
class Signals {
  readonly #waiting = new AbortController();
  /** Read-only outside this class. */
  readonly received = new Set<NodeJS.Signals>();
  /** Receives the signals while the command runs. */
  onSignal: ((name: NodeJS.Signals) => void) | undefined;
  /** The exit code, if a signal has aborted the wait: 128 plus the signal number. */
  code: number | undefined;

  constructor() {
    for (const name of SIGNALS) process.on(name, this.#receive);
    process.on('SIGTSTP', this.#suspend);
  }

  /** Aborts when a signal cancels the wait for the lock. */
  get waiting(): AbortSignal {
    return this.#waiting.signal;
  }

  /** Whether the CLI has received a signal that asks it to terminate. */
  get wasInterrupted(): boolean {
    return TERMINATING.some((name) => this.received.has(name));
  }

  /** Whether a received signal may have terminated part of the command's process tree. */
  get mayHaveEnded(): boolean {
    return [...this.received].some((name) => !HARMLESS.includes(name));
  }

  /** Records a signal that the CLI's process group has received, but that Node.js may not have reported yet. */
  record(name: NodeJS.Signals): void {
    if (SIGNALS.includes(name)) this.received.add(name);
  }

  readonly #receive = (name: NodeJS.Signals): void => {
    this.received.add(name);
    if (this.onSignal) {
      this.onSignal(name);
      return;
    }

    if (HARMLESS.includes(name)) return;
    this.code = convertProcessSignalToExitCode(name);
    this.#waiting.abort(new Error(`Stopped by ${name}`));
  };

  /**
   * Handles Ctrl+Z: suspends the CLI as the default handler would. The command is suspended and resumed with the CLI.
   */
  readonly #suspend = (): void => {
    this.onSignal?.('SIGTSTP');
    process.off('SIGTSTP', this.#suspend);
    process.kill(process.pid, 'SIGTSTP');
    process.on('SIGTSTP', this.#suspend);
    this.onSignal?.('SIGCONT'); // also needed if the system refused to suspend the CLI
  };

  /** Removes the handlers, which restores the default action of each signal. */
  restoreDefaults(): void {
    for (const name of SIGNALS) process.off(name, this.#receive);
    process.off('SIGTSTP', this.#suspend);
  }

  /**
   * Re-raises SIGINT if Ctrl+C terminated the command.
   * A shell only breaks out of a loop if its child dies from the signal.
   */
  finish(code: number): void {
    const hasEndedBySigint = code === convertProcessSignalToExitCode('SIGINT') && this.received.has('SIGINT');
    if (!hasEndedBySigint || IS_WINDOWS) return;

    this.restoreDefaults();
    process.kill(process.pid, 'SIGINT');
  }
}

/** Created on first import, before the other modules load, to catch signals that arrive during startup. */
export const signals = new Signals();
