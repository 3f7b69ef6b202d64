import { once } from 'node:events';
import { inspect } from 'node:util';
import type { Clock } from './runtime/clock';
import { sleepUnlessAborted } from './runtime/signals';
import { LockLostError } from './errors';
import type { Lock } from './lock';

/** The first pause after a failure, in ms. It doubles with each further failure, up to `MAX_PAUSE`. */
const FIRST_PAUSE = 1_000;
const MAX_PAUSE = 8_000;

/** The operations that a `Leadership` needs from its `LockService`. */
export interface Campaign {
  /** Times the backoff between failures. */
  readonly clock: Clock;
  /** Logs failures of the election and of the leader's work. */
  readonly warn: (...lines: string[]) => void;
  /** Waits for the lock without a timeout, and runs `body` under it. Aborting the signal cancels the wait. */
  run(body: (lock: Lock) => Promise<void>, signal: AbortSignal): Promise<void>;
  /** Aborts the signal of a lock that is still held, so that its critical section ends. */
  callOff(lock: Lock): void;
  /** Checks whether the current call is inside this lock's critical section. */
  isInside(lock: Lock): boolean;
  /** Called when this process has left the election and its work has ended. */
  readonly onEnd: () => void;
}

/** Represents this process in a leader election. Returned by `LockService.lead()`. */
export class Leadership {
  readonly #campaign: Campaign;
  readonly #stopping = new AbortController();
  readonly #ended: Promise<void>;
  #lock: Lock | undefined;

  /** Called by `LockService.lead`. Use that method to start an election. */
  constructor(key: string, work: (lock: Lock) => unknown, campaign: Campaign) {
    this.#campaign = campaign;
    this.#ended = this.#run(key, work).then(campaign.onEnd);
  }

  /**
   * Whether this process is the leader. Compares the local clock with the lock's deadline, and does not
   * query the store.
   */
  get isLeader(): boolean {
    return this.#lock?.held === true && !this.#lock.signal.aborted;
  }

  /**
   * Leaves the election permanently. If this process is the leader, aborts `lock.signal` and resolves when the work
   * has finished and another process can take over. Resolves immediately if called from the work itself. This method
   * is idempotent.
   */
  stop(): Promise<void> {
    this.#stopping.abort();
    if (!this.#lock) return this.#ended;
    this.#campaign.callOff(this.#lock);
    return this.#campaign.isInside(this.#lock) ? Promise.resolve() : this.#ended;
  }

  async #run(key: string, work: (lock: Lock) => unknown): Promise<void> {
    const { signal } = this.#stopping;
    const { clock } = this.#campaign;
    let pause = FIRST_PAUSE;

    for (;;) {
      let since = Infinity;
      try {
        await this.#campaign.run(async (lock) => {
          since = clock.now();
          this.#lock = lock;
          if (signal.aborted) return;

          await work(lock);
          // Stay the leader after the work returns. Otherwise each process would do the work in turn.
          if (this.isLeader) await once(lock.signal, 'abort');
        }, signal);
      } catch (error) {
        this.#warnOfFailure(key, error);
      }

      this.#lock = undefined;
      if (signal.aborted) return;

      if (clock.now() - since > MAX_PAUSE) pause = FIRST_PAUSE;
      await sleepUnlessAborted(clock, pause, signal);
      pause = Math.min(2 * pause, MAX_PAUSE);
    }
  }

  /** Logs a failure of the election or of the leader's work, unless it is only the result of an aborted signal. */
  #warnOfFailure(key: string, error: unknown): void {
    const { signal } = this.#stopping;
    const lock = this.#lock;
    const isExpected = lock ? lock.signal.aborted && isAbort(error) : signal.aborted;
    if (isExpected) return;

    const what = lock ? 'The work of the leader failed' : 'The leader election failed';
    const next = signal.aborted ? '' : ' and will be retried';
    const description = lock ? stackOf(error) : String(error);
    const [reason, ...frames] = description.split(/\n(?= +at )/);
    this.#campaign.warn(`${what} for "${key}"${next}: ${reason}`, ...frames);
  }
}

/**
 * Checks whether the work failed only because its signal aborted.
 * That needs no warning, since a lost lock is already logged.
 */
function isAbort(error: unknown): boolean {
  if (error instanceof LockLostError) return true;
  const name = String((error as Error | null)?.name);
  return /^(Abort|Cancel)/.test(name);
}

function stackOf(error: unknown): string {
  return (error as Error | undefined)?.stack ?? inspect(error);
}
