import type { ReleaseAnswer } from '../../../core/backend';
import { LockUnavailableError } from '../../../core/errors';
import { PendingTasks } from '../pending-tasks';
import { asUnavailable, orUnavailable, retry, untilExpired, withTimeout } from '../requests';
import type { RowClaim } from '../row-names';
import { CancelledClaims } from './cancelled-claims';
import { markIdOf } from './row';
import type { LeaseRows } from './rows';
import type { SharedHolders } from './shared-holders';

/** Removes holders and waiter entries from their rows, and retries in the background. */
export class Releases {
  /** In-flight requests, which must finish before the connections are closed. */
  readonly tasks = new PendingTasks();
  /** The pending releases, by row. */
  readonly #releases = new Map<string, Promise<unknown>>();
  /** The last error of each pending release, by row. */
  readonly #failures = new Map<string, unknown>();
  readonly #cancelled: CancelledClaims;
  #isClosing = false;

  constructor(
    private readonly rows: LeaseRows,
    private readonly shared: SharedHolders,
  ) {
    this.#cancelled = new CancelledClaims(rows, (claim) => this.#end(claim));
  }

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
    void this.tasks.add(this.#cancelled.releaseUntil(claim, deadline));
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
    this.#cancelled.stop();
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

  /** Removes the claim from the row's holders. Resolves with `false` if the claim was not a holder. */
  #end(claim: RowClaim, onUnknownOutcome?: () => void): Promise<boolean> {
    if (claim.mode !== 'shared') return this.rows.release(claim, onUnknownOutcome);
    return this.shared.remove(claim.row, claim.holder, onUnknownOutcome);
  }
}
