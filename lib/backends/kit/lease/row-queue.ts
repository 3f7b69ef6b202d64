import { Alarm } from '../../../core/runtime/alarm';
import { RESERVATION } from './row';
import type { LeaseContext } from './statements';
import { NOTIFIED_WAITERS, type Wake } from './wakeups';

export interface RowWaiter {
  /** The ID that identifies this waiter in release notifications. If it is unset, every release wakes the waiter. */
  readonly markId?: string | undefined;
  /**
   * Tries to acquire the lock. Resolves with the delay before the next attempt, in ms, or with `undefined` if this waiter is done.
   *
   * @param isNotified - true after a release notification that named this waiter as the next one
   */
  tryAcquire(isNotified: boolean): Promise<number | undefined>;
}

/** The waiters for one row in this process. Only the first waiter retries: on a notification, when the lease expires, or periodically. */
export class RowQueue {
  readonly #waiters = new Set<RowWaiter>();
  readonly #stopListening: () => void;
  readonly #alarm: Alarm;
  #isTrying = false;
  #mustTryAgain = false;
  #isNotified = false;

  constructor(
    row: string,
    private readonly context: LeaseContext,
    private readonly onEmpty: () => void,
  ) {
    this.#alarm = new Alarm(context.clock);
    this.#stopListening = context.wakeups.listen(row, this.#onNotification);
  }

  join(waiter: RowWaiter): void {
    this.#waiters.add(waiter);
    if (this.#waiters.size === 1) this.#wake(); // the lock may have been released before the queue subscribed
  }

  leave(waiter: RowWaiter): void {
    const [first] = this.#waiters;
    this.#waiters.delete(waiter);
    if (this.#waiters.size === 0) {
      this.#alarm.stop();
      this.#stopListening();
      this.onEmpty();
    } else if (first === waiter) {
      this.#wake();
    }
  }

  readonly #onNotification: Wake = (next) => {
    const [first] = this.#waiters;
    const rank = next && first?.markId !== undefined ? next.indexOf(first.markId) : 0;
    this.#isNotified ||= next !== undefined && rank === 0;
    // Each waiter listed before `first` gets `RESERVATION` ms to acquire the lock. A list with fewer than `NOTIFIED_WAITERS` IDs is complete, so
    // if it omits `first`, that waiter has no entry in the row and must retry to add one.
    if (rank > 0) this.#wakeWithin(rank * RESERVATION);
    else if (rank === 0 || next!.length < NOTIFIED_WAITERS) this.#wake();
  };

  #wake(): void {
    this.#alarm.stop();
    if (this.#isTrying) this.#mustTryAgain = true;
    else void this.#tryFirst();
  }

  async #tryFirst(): Promise<void> {
    this.#isTrying = true;
    let delay: number | undefined;
    let first: RowWaiter | undefined;
    do {
      const isNotified = this.#isNotified;
      this.#mustTryAgain = this.#isNotified = false;
      [first] = this.#waiters;
      delay = await first?.tryAcquire(isNotified);
    } while (this.#mustTryAgain && this.#waiters.size > 0);
    this.#isTrying = false;
    if (first && this.#waiters.has(first)) this.#wakeWithin(delay ?? 0);
    else if (this.#waiters.size > 0) this.#wake();
  }

  #wakeWithin(ms: number): void {
    this.#alarm.setBy(this.context.clock.now() + ms, () => this.#wake());
  }
}
