import { constants } from 'node:os';

/** Windows has no signals: it only emulates a few, and sending any of them kills the process. */
export const IS_WINDOWS = process.platform === 'win32';

/** Those that ask a program to end. */
export const ENDING: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
/** Further ones that end a program which does not know them. */
const UNKNOWN: readonly NodeJS.Signals[] = [
  ...(['SIGUSR1', 'SIGUSR2', 'SIGALRM', 'SIGVTALRM', 'SIGXCPU'] as const),
  ...(['SIGIO', 'SIGPWR', 'SIGSTKFLT'] as const),
];
const HARMLESS: readonly NodeJS.Signals[] = ['SIGCONT', 'SIGWINCH'];

/** All that are passed on, but for SIGTSTP, which also stops this process. */
const SIGNALS = [...ENDING, ...UNKNOWN, ...HARMLESS];

/** What this process is told by others: it ends whoever waits for the lock, and goes to the command as soon as there is one. */
class Signals {
  readonly #waiting = new AbortController();
  readonly #received = new Set<NodeJS.Signals>();
  /** Receives them once the command runs. */
  onSignal: ((name: NodeJS.Signals) => void) | undefined;
  /** As an exit code, if something has ended the wait: 128 and the number of the signal. */
  code: number | undefined;

  constructor() {
    for (const name of SIGNALS) process.on(name, this.#receive);
    process.on('SIGTSTP', this.#stop);
  }

  /** Aborts when there is nobody left who wants the lock. */
  get waiting(): AbortSignal {
    return this.#waiting.signal;
  }

  /** Whether the command was asked to end. */
  get wasInterrupted(): boolean {
    return ENDING.some((name) => this.#received.has(name));
  }

  /** Whether a signal may have ended some of what the command has started. */
  get mayHaveEnded(): boolean {
    return [...this.#received].some((name) => !HARMLESS.includes(name));
  }

  readonly #receive = (name: NodeJS.Signals): void => {
    this.#received.add(name);
    if (this.onSignal) return this.onSignal(name);
    if (HARMLESS.includes(name)) return;
    this.code = codeOf(name);
    this.#waiting.abort(new Error(`Stopped by ${name}`));
  };

  /** Ctrl+Z: stops this process as if it did not listen. The command is stopped and continued with it. */
  readonly #stop = (): void => {
    this.onSignal?.('SIGTSTP');
    process.off('SIGTSTP', this.#stop);
    process.kill(process.pid, 'SIGTSTP');
    process.on('SIGTSTP', this.#stop);
    this.onSignal?.('SIGCONT'); // the system may have refused to stop it
  };

  /** Leaves them to the system. */
  ignore(): void {
    for (const name of SIGNALS) process.off(name, this.#receive);
    process.off('SIGTSTP', this.#stop);
  }

  /** Ends this process by Ctrl+C if that has ended the command: only then does a shell leave its loop. */
  finish(code: number): void {
    if (code !== codeOf('SIGINT') || !this.#received.has('SIGINT') || IS_WINDOWS) return;
    this.ignore();
    process.kill(process.pid, 'SIGINT');
  }
}

/** Created when it is first imported, before all else: a signal may come early. */
export const signals = new Signals();

/** The exit code of what a signal has ended, as shells have it. */
export function codeOf(name: NodeJS.Signals): number {
  return 128 + constants.signals[name];
}
