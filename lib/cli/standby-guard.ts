import { Guard } from './guard';

/**
 * Holds a watchdog process until the command needs it. The process starts while the CLI connects.
 * It uses about 40 MB, so it is terminated if the CLI has to wait for the lock.
 */
export class StandbyGuard {
  #guard: Guard | undefined;

  /** @param killedMessage - the line that the watchdog logs if the CLI is killed */
  constructor(private readonly killedMessage: string) {}

  start(): void {
    this.#guard = new Guard(this.killedMessage);
  }

  /** Hands over the watchdog, or starts a new one if there is none. The caller must terminate it. */
  take(): Guard {
    const guard = this.#guard ?? new Guard(this.killedMessage);
    this.#guard = undefined;
    return guard;
  }

  /** Terminates the watchdog, unless it was handed over. */
  async end(): Promise<void> {
    const guard = this.#guard;
    this.#guard = undefined;
    await guard?.end();
  }
}
