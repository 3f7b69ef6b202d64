import type { Holding, Recollection } from '../backend';
import { type Clock, sleep, systemClock } from '../runtime/clock';
import { LockLostError, LockShutdownError, LockUnavailableError } from '../errors';
import type { Hold } from '../holding/hold';

/**
 * How long a success record outlives the `remember` period, in ms, for calls that were made in the period but still
 * wait for the lock.
 */
const EXTRA_RETENTION = 600_000;

/** The delay before retrying a failed write of the record, in ms. */
const RETRY_AFTER = 250;

/** Reads and writes the store's record of completed work for one key. */
export interface OnceRecords {
  /** Whether the work is rolled back if its record cannot be written. */
  readonly isTransactional: boolean;
  /** @param needsProof - whether to reject if the record is missing, but the store may have dropped it */
  recall(holding: Holding | undefined, needsProof: boolean): Promise<Recollection>;
  remember(work: { readonly began: number; readonly ms: number }, holding: Holding): Promise<void>;
}

/**
 * One call of `once()`. All times are on the store's clock. The record holds the time of the call, not the time at
 * which the work began. Otherwise, work that starts late because an earlier attempt failed late would suppress the next
 * scheduled run.
 */
export class OnceCall {
  /** The time to record. */
  protected madeAt = Infinity;
  /** The start of the error message if the record cannot be written. */
  protected failure = 'The work was done, but may be repeated, since the store did not remember it';
  #calledAt: number | undefined;

  /**
   * @param ms - the `remember` period: the work is skipped if a successful call was made less than `ms`
   *   before this call
   */
  constructor(
    protected readonly memory: OnceRecords,
    private readonly ms: number,
    protected readonly clock: Clock = systemClock,
  ) {}

  /** Checks whether the work is already done. */
  async isDone(holding?: Holding): Promise<boolean> {
    const sentAt = this.clock.now();
    this.#calledAt ??= sentAt;
    const { now, began } = await this.memory.recall(holding, true);

    // Estimate the store's time at the start of `once()`.
    // Keep the earliest estimate, since a delayed request yields too late a time.
    this.madeAt = Math.min(this.madeAt, now - (sentAt - this.#calledAt));
    return began !== undefined && this.madeAt - began < this.ms;
  }

  /** Decides under the lock whether the work begins. */
  async tryBegin(holding: Holding, _hold: Hold): Promise<boolean> {
    const isDone = await this.isDone(holding);
    return !isDone;
  }

  /** Records the work as done. @throws LockLostError if the lock was already lost */
  async remember(holding: Holding): Promise<void> {
    await this.memory.remember({ began: this.madeAt, ms: this.ms + EXTRA_RETENTION }, holding);
  }

  /**
   * Records the work as done, unless the lock is lost. If the store is unavailable, retries for up to the ttl or until
   * the signal aborts. Retrying is safe, because no other caller can start the work while the lock is held.
   *
   * @throws LockUnavailableError if all retries fail
   */
  async rememberUnder(lock: Hold, holding: Holding, clock: Clock, signal?: AbortSignal): Promise<void> {
    const until = clock.now() + lock.ttl;
    while (lock.held) {
      try {
        return await this.remember(holding);
      } catch (error) {
        if (error instanceof LockLostError) {
          lock.onLoss({ reason: error.reason, cause: error.cause });
          return;
        }
        // `shutdownTimeout` has passed, so `run` reports the lock as lost.
        if (error instanceof LockShutdownError) return;
        if (this.memory.isTransactional || !(error instanceof LockUnavailableError)) throw error;

        const canRetry = clock.now() < until && !signal?.aborted;
        if (!canRetry) {
          throw new LockUnavailableError(`${this.failure}: ${error.message}`, { key: error.key, cause: error });
        }
      }

      await sleep(clock, RETRY_AFTER);
    }
  }
}
