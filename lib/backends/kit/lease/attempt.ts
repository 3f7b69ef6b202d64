import { type Claim, type Grant, provableUntil } from '../../../core/backend';
import { PendingClaim } from '../pending-claim';
import { Outage, retry } from '../requests';
import { type RowClaim, rowClaimOf } from '../row-names';
import { LeaseGrant } from './grant';
import type { Releases } from './releases';
import {
  acquiredBy,
  awaitedBy,
  type Changed,
  firstMarked,
  firstToken,
  isNext,
  type LeaseRow,
  MARK_RETRY,
  micros,
  sharedBy,
  timeLeft,
  TURN,
  withoutEntries,
} from './row';
import type { RowQueue, RowWaiter } from './row-queue';
import type { LeaseRows } from './rows';
import type { LeaseContext } from './statements';

interface AttemptContext {
  readonly context: LeaseContext;
  readonly rows: LeaseRows;
  readonly releases: Releases;
  hasWaiters(row: string): boolean;
  queueOf(row: string): RowQueue;
}

/** Why a request is sent: it is the claim's first request, a notification arrived, or a retry is due. See `RowWaiter.tryAcquire`. */
type Reason = 'new' | 'notified' | 'due';

/** Tracks a claim until it is granted, refused or cancelled. */
export class LeaseAttempt implements RowWaiter {
  readonly #pending: PendingClaim;
  readonly rowClaim: RowClaim;
  readonly #since: number;
  readonly #outage: Outage;
  #request: Promise<number | undefined> | undefined;
  /** When the last request that may have acquired the lock was sent. */
  #sentAt = 0;
  /** Whether this claim may have added a waiting writer's entry (a mark) to the row. That entry blocks later shared claims. */
  #isMarked = false;
  /** Whether this shared claim is blocked only by the exclusive holder, and not by an earlier waiter. */
  #isNext = false;
  /** The row as it was when this attempt first found that the lock was free but reserved for an earlier waiter. */
  #yielded: LeaseRow | undefined;
  /** Whether a failed request may have acquired the lock. */
  #mayBeGranted = false;

  constructor(
    private readonly strategy: AttemptContext,
    readonly claim: Claim,
  ) {
    this.rowClaim = rowClaimOf('lease', claim);
    this.#since = strategy.context.clock.now();
    this.#outage = new Outage(strategy.context);
    this.#pending = new PendingClaim(claim, () => this.#cancelIfSent());
    void this.#start();
  }

  get result(): Promise<Grant | null> {
    return this.#pending.result;
  }

  /**
   * The ID of this claim's waiter entry in the row, if waiters are served in order. Claims that poll are not ordered, because a free lock
   * would sit idle until the first waiter's next poll.
   */
  get markId(): string | undefined {
    const { statements, wakeups } = this.strategy.context;
    const { wait, mode, holder } = this.claim;
    return wait && mode === 'exclusive' && statements.enqueue && wakeups.hasNotifications ? holder : undefined;
  }

  async #start(): Promise<void> {
    const { strategy, claim } = this;
    const mustQueue = claim.wait && strategy.hasWaiters(this.rowClaim.row);
    if (!mustQueue && (await this.#sendRequest('new', strategy.releases.released(this.rowClaim.row))) === undefined)
      return;
    claim.contended();
    if (!claim.wait) {
      this.#pending.resolve(null);
      this.#cancelIfSent(); // an earlier request that failed may still reach the server and acquire the lock
    } else if (!this.#pending.isSettled) this.#joinQueue();
  }

  #joinQueue(): void {
    const queue = this.strategy.queueOf(this.rowClaim.row);
    queue.join(this);
    const leave = (): void => queue.leave(this);
    this.result.then(leave, leave);
  }

  /** Retries the acquisition. `RowQueue` calls this when the claim is its first waiter. */
  tryAcquire(isNotified: boolean): Promise<number | undefined> {
    this.#outage.onWait();
    return this.#sendRequest(isNotified ? 'notified' : 'due');
  }

  /** Sends an acquire request. @param released - a pending release of the row, awaited so that the request cannot overtake it */
  #sendRequest(reason: Reason, released?: Promise<unknown>): Promise<number | undefined> {
    const { strategy } = this;
    const send = (): Promise<number | undefined> => {
      if (this.#pending.isSettled) return Promise.resolve(undefined);
      // Reuse a request that is still in flight. If a second request acquired the lock, undoing the first would release that lock.
      this.#request ??= strategy.releases.tasks.add(this.#takeOrWait(reason, released));
      return strategy.releases.orReleaseError(this.rowClaim.row, this.#request);
    };
    return retry(send, this.#outage.mayRetry).catch((error: unknown) => {
      if (this.#pending.reject(error)) this.#cancelIfSent();
      return undefined;
    });
  }

  /** Acquires the lock if it is free, or else records the waiter in the row. See `RowWaiter.tryAcquire` for the result. */
  async #takeOrWait(reason: Reason, released?: Promise<unknown>): Promise<number | undefined> {
    try {
      if (released) await released;
      if (this.#pending.isSettled) return undefined;
      if (this.claim.mode === 'shared') return await this.#share();
      const isOrdered = this.markId !== undefined;
      if (!isOrdered || reason !== 'due') {
        const fence = await this.#take(isOrdered && reason === 'new');
        if (fence !== undefined) return this.#grant(fence, this.#sentAt);
        if (this.#pending.isSettled) return undefined;
      }
      if (!isOrdered) return await this.#takeOrMark();
      // A new attempt must be in `RowQueue` before it adds its waiter entry to the row, or it could miss a notification for that entry.
      // So its first request only returns 0 (not acquired). `#start` then joins the queue, which retries.
      return reason === 'new' ? 0 : await this.#takeInTurn();
    } catch (error) {
      if (this.#pending.isSettled) this.#cancelIfSent();
      throw error;
    } finally {
      this.#request = undefined;
    }
  }

  async #share(): Promise<number | undefined> {
    const { strategy } = this;
    this.#sentAt = strategy.context.clock.now();
    if (this.#isNext) {
      const fence = await strategy.rows.send(
        (statements, database) => statements.share(database, this.rowClaim),
        this.#onUnknownOutcome,
      );
      if (fence !== undefined) return this.#grant(fence, this.#sentAt);
    }
    const { row, result } = await strategy.rows.change(this.rowClaim.row, shareOrWait, this, this.#onUnknownOutcome);
    if (result !== undefined) return this.#grant(result, row.readAt);
    this.#isNext = this.claim.wait && isNext(this.rowClaim, row, this.waited);
    return timeLeft(row);
  }

  #take(yields: boolean): Promise<bigint | undefined> {
    const { context, rows } = this.strategy;
    this.#sentAt = context.clock.now();
    return rows.send(
      (statements, database) => statements.take(database, this.rowClaim, yields),
      this.#onUnknownOutcome,
    );
  }

  /**
   * Adds or renews the claim's waiter entry in the row, and acquires the lock if it is free and that entry is first in line. If an earlier
   * waiter has not acquired the free lock within `TURN` ms, removes that waiter's entry.
   */
  async #takeInTurn(): Promise<number | undefined> {
    const { rows } = this.strategy;
    const reading = this.#isMarked ? rows.read(this.rowClaim.row) : rows.enqueue(this.rowClaim, this.waited);
    this.#isMarked = true;
    const row = await reading;
    if (this.#pending.isSettled) return undefined;
    let next = awaitedBy(this.rowClaim, row, this.waited, true);
    const isFree = row.expiresAt <= row.now;
    if (row.holder === this.rowClaim.holder || (isFree && firstMarked(next) === this.rowClaim.holder)) {
      const fence = await this.#take(false);
      return fence === undefined ? 0 : this.#grant(fence, this.#sentAt);
    }
    if (isFree && this.#yielded?.fence !== row.fence) this.#yielded = row;
    if (isFree && row.now - this.#yielded!.now >= micros(TURN)) next = withoutEntries(next, [firstMarked(next)!]).row;
    if (next !== row && !(await rows.replace(row, next))) return MARK_RETRY;
    return isFree ? TURN : timeLeft(row);
  }

  async #takeOrMark(): Promise<number | undefined> {
    const { strategy, claim } = this;
    const row = await strategy.rows.read(this.rowClaim.row);
    const taken = acquiredBy(this.rowClaim, row, this.waited);
    if (!taken && !claim.wait) return timeLeft(row);
    this.#isMarked = claim.wait;
    const next = taken ?? awaitedBy(this.rowClaim, row, this.waited);
    const isDone = next === row || (await strategy.rows.replace(row, next, this.#onUnknownOutcome));
    if (!isDone && !claim.wait && !this.#pending.isSettled) return this.#takeOrMark(); // a conflict does not mean that the lock is held
    if (!isDone) return MARK_RETRY; // under heavy contention, an immediate retry would conflict again
    return taken ? this.#grant(firstToken(this.rowClaim, taken), row.readAt) : timeLeft(row);
  }

  get waited(): number {
    return this.strategy.context.clock.now() - this.#since;
  }

  readonly #onUnknownOutcome = (): void => void (this.#mayBeGranted = true);

  #grant(fence: bigint, sentAt: number): undefined {
    const validUntil = provableUntil(sentAt, this.claim.ttl);
    // An earlier request that failed may still reach the server after the release, and acquire the lock again. `#cancel` undoes that.
    const onReleased = (): void => (this.#mayBeGranted ? this.#cancel() : undefined);
    const grant = new LeaseGrant(this.strategy.releases, this.rowClaim, fence, validUntil, onReleased);
    if (!this.#pending.resolve(grant)) this.#cancel();
  }

  /** Releases a lock that a failed request may have acquired, and removes the waiter entry. Runs again if an in-flight request fails. */
  #cancelIfSent(): void {
    if (this.#mayBeGranted) this.#cancel();
    if (this.#isMarked) this.strategy.releases.unmark(this.rowClaim, this.#request);
  }

  #cancel(): void {
    const { commandTimeout } = this.strategy.context;
    this.strategy.releases.cancel(this.rowClaim, this.#sentAt + this.claim.ttl + commandTimeout);
  }
}

/** Grants the lease to as many shared claims as possible, and sets the row's `awaited` flag if any of them must wait. */
function shareOrWait(row: LeaseRow, attempts: readonly LeaseAttempt[]): Changed<bigint | undefined> {
  const { row: after, results } = sharedBy(
    row,
    attempts.map(({ rowClaim, waited }) => ({ claim: rowClaim, waited })),
  );
  const isAwaited = attempts.some(({ claim }, i) => claim.wait && results[i] === undefined);
  return { row: isAwaited && !after.awaited ? { ...after, awaited: true } : after, results };
}
