import type { ReleaseAnswer } from '../../../core/backend';
import { sleepUnref } from '../../../core/runtime/clock';
import { LockUnavailableError } from '../../../core/errors';
import { PendingTasks } from '../pending-tasks';
import { asUnavailable, orUnavailable, retry, untilExpired, withTimeout } from '../requests';
import type { RowClaim } from '../row-names';
import { markIdOf } from './row';
import type { LeaseRows } from './rows';
import type { SharedHolders } from './shared-holders';

/** The interval between attempts to release a cancelled claim that may still hold the lock, in ms. */
const CANCEL_INTERVAL = 500;
/** With more cancelled claims than this, as after a failed batch, the interval doubles with each answer. */
const MANY_CANCELS = 20;

/** Removes holders and waiter entries from their rows, and retries in the background. */
export class Releases {
  /** In-flight requests, which must finish before the connections are closed. */
  readonly tasks = new PendingTasks();
  /** The pending releases, by row. */
  readonly #releases = new Map<string, Promise<unknown>>();
  /** The last error of each pending release, by row. */
  readonly #failures = new Map<string, unknown>();
  /** The number of cancelled claims that are still being released. */
  #cancels = 0;
  #isClosing = false;

  constructor(
    private readonly rows: LeaseRows,
    private readonly shared: SharedHolders,
  ) {}

  /** Releases the claim. After a failure, retries in the background until the lease has expired. */
  release(claim: RowClaim): Promise<ReleaseAnswer> {
    const releasing = this.tasks.add(this.#release(claim, this.rows.context.clock.now() + claim.ttl));
    this.#releases.set(claim.row, releasing);

    const end = (): void => {
      if (this.#releases.get(claim.row) !== releasing) return;
      this.#releases.delete(claim.row);
      this.#failures.delete(claim.row);
    };
    releasing.then(end, end);
    return releasing;
  }

  /** Releases a cancelled claim repeatedly in the background, because a delayed request may still acquire the lock. */
  cancel(claim: RowClaim, deadline: number): void {
    this.#cancels++;
    const cancelling = this.#cancel(claim, deadline).finally(() => this.#cancels--);
    void this.tasks.add(cancelling);
  }

  /** Removes the mark of a claim that no longer waits. If the removal fails, the mark expires by itself. */
  unmark(claim: RowClaim, request?: Promise<unknown>): void {
    const unmark = async (): Promise<void> => {
      await request?.catch(() => undefined); // the in-flight request may add the entry again
      await this.shared.remove(claim.row, markIdOf(claim)).catch(() => undefined);
    };
    void this.tasks.add(unmark());
  }

  /** Returns a promise for this process's pending release of the row, if there is one. The promise never rejects. */
  released(row: string): Promise<unknown> | undefined {
    return this.#releases.get(row)?.catch(() => undefined);
  }

  /**
   * Applies `commandTimeout` to a request that waits for the row's release.
   * On a timeout, reports the release's last error, if any.
   */
  orReleaseError<T>(row: string, promise: Promise<T>): Promise<T> {
    const { context } = this.rows;
    return withTimeout(context, promise).catch((error: unknown) => {
      const isTimeout = error instanceof LockUnavailableError && error.cause === undefined;
      const cause = isTimeout && this.#failures.has(row) ? this.#failures.get(row) : error;
      throw asUnavailable(context.dialect.name, cause);
    });
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    await orUnavailable(this.rows.context, this.tasks.done()).catch(() => undefined);
  }

  async #release(claim: RowClaim, deadline: number): Promise<ReleaseAnswer> {
    let mayBeReleased = false;
    const end = (): Promise<boolean> =>
      this.#end(claim, () => {
        mayBeReleased = true;
      });

    const wasHeld = await retry(end, async (error) => {
      if (this.#releases.has(claim.row)) this.#failures.set(claim.row, error);
      return !this.#isClosing && untilExpired(this.rows.context.clock, deadline);
    });
    return wasHeld || mayBeReleased ? 'released' : 'lost';
  }

  async #cancel(claim: RowClaim, deadline: number): Promise<void> {
    const { clock } = this.rows.context;
    let firstAnswerAt: number | undefined;
    let dueAt = -Infinity;

    do {
      const isDue = this.#cancels <= MANY_CANCELS || clock.now() >= dueAt;
      const wasHeld = isDue ? await this.#end(claim).catch(() => undefined) : undefined;
      if (wasHeld) return;

      // A failed attempt does not delay the next attempt, or the lock would stay held long after an outage.
      if (wasHeld === false) {
        const now = clock.now();
        firstAnswerAt ??= now;
        dueAt = now + (now - firstAnswerAt);
      }

      await sleepUnref(clock, CANCEL_INTERVAL); // not until `dueAt`, because `close` waits for the sleep
    } while (clock.now() < deadline && !this.#isClosing);
  }

  /** Removes the claim from the row's holders. Resolves with `false` if the claim was not a holder. */
  #end(claim: RowClaim, onUnknownOutcome?: () => void): Promise<boolean> {
    if (claim.mode !== 'shared') return this.rows.release(claim, onUnknownOutcome);
    return this.shared.remove(claim.row, claim.holder, onUnknownOutcome);
  }
}
