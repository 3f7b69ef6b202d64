import type { Disturbance } from '../history';

/** What a program writes to its file each time that it works, or hears a signal. */
export interface Line {
  /** In ms, on the clock of the machine. */
  readonly at: number;
  /** Which `nestlock run` has started it. */
  readonly run: string;
  readonly key: string;
  readonly heard?: string;
}

/** After these, a program finishes what it has begun. */
export const ENDING = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const;
export const SIGNALS = [...ENDING, 'SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const;

/** What happened to a run, which is its `member`, or to the servers. */
export interface Trouble extends Disturbance {
  /** What the run wants to lock. */
  readonly key?: string;
}
