import type { CliOptions } from './arguments';
import type { Log } from './output';

/** The arguments, log and progress of one `nestlock run`. */
export class RunState {
  readonly quotedKey: string;
  /** Whether the store has ever replied to a lock request, by granting the lock or reporting it as held. */
  hasAnswered = false;
  /** Whether the CLI has tried to start the command. Stays `true` after the command has exited. */
  hasStarted = false;
  hasSucceeded = false;

  constructor(
    readonly args: CliOptions,
    readonly log: Log,
  ) {
    this.quotedKey = JSON.stringify(args.key);
  }

  /** Logs a message unless `--quiet` is set. */
  info(...message: Parameters<Log>): void {
    if (!this.args.quiet) this.log(...message);
  }
}
