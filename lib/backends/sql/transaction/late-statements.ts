// A late statement is one that a critical section sends while its transaction is ending, usually from an unawaited
// branch. Directly behind the ROLLBACK, the statement would commit by itself or with the connection's next lock.
// Rejecting the statement would cause an unhandled rejection, or skip a cleanup. So:
//
// 1. From the start of the commit or rollback, statements are deferred.
// 2. Once the outcome is known, each statement runs in its own transaction, which has the same outcome.
//    One transaction for all would collect row locks without the lock, and could deadlock with the next holder.
// 3. Only then does the connection pass to the next lock.

/** Passes a deferred statement to the driver, which reports the result to the critical section. Never throws. */
export type SendStatement = () => void;

/** The queue of the late statements of one critical section. */
export class LateStatements {
  /** Whether the critical section's statements must be deferred. */
  isDeferring = false;
  readonly #queue: SendStatement[] = [];

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  add(send: SendStatement): void {
    this.#queue.push(send);
  }

  sendNext(): void {
    const send = this.#queue.shift();
    send?.();
  }

  sendAll(): void {
    for (const send of this.#queue.splice(0)) send();
  }
}
