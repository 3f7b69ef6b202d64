import { setMaxListeners } from 'node:events';
import type { Grant, Loss, Outcome } from '../backend';
import { show } from '../input/checks';
import { sameInAllCopies } from '../runtime/copies';
import { LockConfigError, type LockLostError } from '../errors';
import { type EndAnswer, Hold } from './hold';
import type { Lock } from '../lock';
import { abortWith } from '../runtime/signals';

/** The `Lock` of a call with several keys. Combines one `Hold` per key. */
export class HoldSet implements Lock {
  readonly keys: readonly string[];
  readonly #holds: readonly Hold[];
  readonly #own: readonly Hold[];
  #listeners: readonly (() => void)[] = [];
  #controller: AbortController | undefined;

  /**
   * @param holds - at least one hold, in the order of acquisition
   * @param own - the holds that this call has acquired itself. The other holds belong to an enclosing critical section
   */
  constructor(holds: readonly Hold[], own = holds) {
    this.#holds = holds;
    this.#own = own;
    this.keys = holds.map((hold) => hold.key);
  }

  get fencingToken(): bigint {
    throw new LockConfigError(
      'A lock of several keys has no single "fencingToken". Use fencingTokens.get(key) with one of its "keys".',
    );
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return new Map(this.#holds.flatMap((hold) => [...hold.fencingTokens]));
  }

  get loss(): Loss | undefined {
    return this.#holds.find((hold) => hold.loss)?.loss;
  }

  get held(): boolean {
    return this.#holds.every((hold) => hold.held);
  }

  get signal(): AbortSignal {
    if (!this.#controller) {
      const controller = new AbortController();
      this.#controller = controller;
      setMaxListeners(0, controller.signal);
      this.#listeners = this.#holds.map(({ signal }) => abortWith(controller, signal));
    }

    void this.loss; // the getter checks the deadlines, and aborts the signal if one has passed
    return this.#controller.signal;
  }

  remainingTime(): number {
    return Math.min(...this.#holds.map((hold) => hold.remainingTime()));
  }

  assertHeld(): void {
    for (const hold of this.#holds) hold.assertHeld();
  }

  lostError(result?: unknown): LockLostError {
    const hold = this.#holds.find((each) => each.loss) ?? this.#holds[0]!;
    return hold.lostError(result);
  }

  async release(): Promise<void> {
    const lastToFirst = [...this.#holds].reverse();
    await Promise.all(lastToFirst.map((hold) => hold.release()));
  }

  get holds(): readonly Hold[] {
    return this.#holds;
  }

  /** The `Hold` that is released first, while all others are still held. */
  get last(): Hold {
    const holds = this.#own.length > 0 ? this.#own : this.#holds;
    return holds.at(-1)!;
  }

  /**
   * Removes this set's abort listener from each `Hold`, since a `Hold` of an enclosing critical section
   * outlives the set.
   */
  unlisten(): void {
    for (const stop of this.#listeners) stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** Ends all holds in reverse order. @throws the error of a transaction that was not committed */
  async end(outcome: Outcome): Promise<EndAnswer> {
    if (this.#holds[0]!.isTransactional) return this.#commit(outcome);

    const lastToFirst = [...this.#holds].reverse();
    const answers = await Promise.all(lastToFirst.map((hold) => hold.end(outcome)));
    return ANSWERS_BY_WEIGHT.find((answer) => answers.includes(answer)) ?? 'released';
  }

  /**
   * Commits one hold after the other, from the last to the first. If a commit fails, the remaining holds roll back. If
   * the holds share a transaction, the first commit covers all of them, so a lease that ends during that commit must
   * not count as lost.
   */
  async #commit(outcome: Outcome): Promise<EndAnswer> {
    const lost = this.#holds.filter((hold) => hold.loss); // checks each deadline for the last time
    const succeededWithoutLock = 'ok' in outcome && lost.length > 0;

    // `next` is the outcome for the next hold to end. It resolves when the previous commit or rollback has finished.
    let next = Promise.resolve(succeededWithoutLock ? { error: this.lostError() } : outcome);
    const lastToFirst = [...this.#holds].reverse();
    const ends = lastToFirst.map((hold) => {
      const previous = next;
      const end = hold.endAfter(next);
      next = end.then(
        (answer) => (answer === 'lost' ? { error: hold.lostError() } : previous),
        (error: unknown) => ({ error }),
      );
      return end;
    });

    await next; // waits for the rollbacks before a failed commit is thrown
    const answers = await Promise.all(ends);
    return this.loss ? 'lost' : answers.at(-1)!;
  }
}
sameInAllCopies('HoldSet', HoldSet);

/**
 * Combines the `Hold` objects of one call into a single `Lock`.
 * `own` are those that the call acquired itself, not re-entered.
 */
export function lockOf(holds: readonly Hold[], own = holds): Hold | HoldSet {
  return holds.length === 1 ? holds[0]! : new HoldSet(holds, own);
}

/** Returns the `Hold` behind the lock of a call with a single key. */
export function holdOf(lock: Lock): Hold {
  if (lock instanceof Hold) return lock;
  throw new TypeError(`Expected the lock of a single key, got ${show(lock)}.`);
}

/** Returns the `Hold` of each key of a lock that the `LockService` has created. */
export function holdsOf(lock: Lock): readonly Hold[] {
  return lock instanceof HoldSet ? lock.holds : [holdOf(lock)];
}

/** Release results, worst first. A `HoldSet` reports the worst result among its holds. */
const ANSWERS_BY_WEIGHT: readonly EndAnswer[] = ['lost', 'conflict', 'unknown'];

/** Returns the `Hold` objects behind a lock that `acquire` has returned. @throws LockConfigError for any other lock */
export function handleOf(lock: Lock, caller: string): readonly Hold[] {
  const holds = lock instanceof HoldSet ? lock.holds : [lock];
  const areHolds = holds.every((hold): hold is Hold => hold instanceof Hold);
  if (areHolds && !holds.some(({ isEntered }) => isEntered)) return holds;

  const got = areHolds ? 'the lock of a critical section, which nestlock releases itself' : show(lock);
  throw new LockConfigError(`Expected the argument of ${caller} to be a lock that acquire() has returned, got ${got}.`);
}

/**
 * Returns the grant behind the lock of a running critical section, so that a backend can expose more, such as the
 * transaction. With several keys, returns the grant that is released first.
 *
 * @param caller - the public function that needs the grant, for error messages
 * @throws LockConfigError if `lock` is not the lock of a critical section
 * @throws LockLostError if the lock is no longer held
 */
export function grantOf(lock: Lock, caller: string): Grant {
  const hold: unknown = lock instanceof HoldSet ? lock.last : lock;
  if (!(hold instanceof Hold)) {
    throw new LockConfigError(
      `Expected the argument of ${caller} to be the lock that run() passes to its function, got ${show(lock)}. ` +
        'For a lock of a named module, call current() on the service from @InjectLockService(name).',
    );
  }

  if (hold.lease.grant.isFinishing) return hold.lease.grant;

  lock.assertHeld();
  const { grant } = hold;
  if (hold.isEntered) return grant;
  throw new LockConfigError(
    `${caller} cannot be used with a handle of acquire() or tryAcquire(), ` +
      'which does not report whether the work failed. Use run() or @DistributedLock.',
  );
}
