import type { Disturbance } from '../history';

/** A line that a program writes to its file for each step of work and each signal. */
export interface Line {
  /** In ms, on the machine's monotonic clock. */
  readonly at: number;
  /** The id of the `nestlock run` process that started the program. */
  readonly run: string;
  readonly key: string;
  readonly heard?: string;
}

/** The signals after which a program finishes its current work and exits. */
export const ENDING = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const;
export const SIGNALS = [...ENDING, 'SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const;

/** A fault of the servers or of a run. `member` is the id of the run. */
export interface RunDisturbance extends Disturbance {
  /** The run's lock key. */
  readonly key?: string;
}
