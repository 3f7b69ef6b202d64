import type { LockMode, Outcome } from '../backend';
import { LockReentryError } from '../errors';
import type { Hold } from '../holding/hold';
import { isAsStrict, type ResolvedOptions } from '../input/options';

/** The state of one key that the request handler has asked to lock. */
interface Slot {
  /** Identifies the `LockService`. */
  readonly owner: object;
  readonly key: string;
  readonly mode: LockMode;
  /** The lock that the request keeps. Absent until the first critical section for the key has ended. */
  hold: Hold | undefined;
  outcome: Outcome | undefined;
  /** Whether a call is acquiring the lock, or running under it. */
  isInUse: boolean;
}

/** One call's temporary use of locks that are already held for the same incoming request. See `RetainedLocks`. */
export interface Loan {
  /** The locks that the request already holds and the call reuses. */
  readonly holds: readonly Hold[];
  /** The keys that the call must acquire itself. */
  readonly missing: readonly string[];
  /**
   * Ends the call's use of its locks (`holds`).
   * Returns the locks that the request does not keep, which the call must release.
   */
  end(holds: readonly Hold[], outcome: Outcome): readonly Hold[];
}

/**
 * Keeps the leases of a request handler after the handler has returned, until the request's interceptors have finished.
 * If an interceptor or a pipe locks one of the same keys, or retries the handler, that call reuses the lease. Only one
 * call can use a lease at a time.
 */
export class RetainedLocks {
  #slots: readonly Slot[] = [];
  /** The locks whose call has failed because of `shutdownTimeout`. No call reuses them. */
  readonly #aborted: Hold[] = [];
  readonly #onReturn: (() => void)[] = [];
  hasEnded = false;
  /**
   * Whether the handler has asked for a lease that the request will keep after the handler's critical
   * section has ended.
   */
  isRequested = false;
  /** The first key of that request, for error messages. */
  key: string | undefined;

  /**
   * Checks whether a call must wait because another call of this request is using one of its keys.
   * Readers do not wait for each other.
   */
  isInUse(owner: object, keys: readonly string[], { permits }: ResolvedOptions): boolean {
    return this.#slotsOf(owner, keys).some(({ isInUse, mode }) => {
      const areBothReaders = mode === 'shared' && permits === Infinity;
      return isInUse && !areBothReaders;
    });
  }

  /** Checks whether the request has a lock on the key, which a call can reuse. */
  has(owner: object, key: string): boolean {
    return this.#slotsOf(owner, [key]).length > 0;
  }

  /** Resolves the next time that a call stops using the request's locks. */
  nextReturn(): Promise<void> {
    return new Promise((resolve) => this.#onReturn.push(resolve));
  }

  /**
   * Lets a call reuse the request's locks on these keys.
   * If `retains` is true, the request also keeps the locks that the call acquires.
   *
   * @throws LockReentryError if the call needs a stricter or longer lock than the request has
   */
  lend(owner: object, keys: readonly string[], options: ResolvedOptions, retains: boolean): Loan {
    this.isRequested ||= retains;
    if (retains) this.key ??= keys[0];

    const reused = this.#reuse(owner, keys, options, retains);
    const holds = reused.map(({ hold }) => hold!);
    const missing = holds.length === 0 ? keys : keys.filter((key) => !holds.some((hold) => hold.key === key));
    const reserved = retains && !this.hasEnded ? this.#reserve(owner, missing, options.mode) : [];

    const lent = reused.length === 0 ? reserved : [...reused, ...reserved];
    return { holds, missing, end: (all, outcome) => this.#takeBack(lent, all, outcome) };
  }

  /** Marks the idle locks on these keys as in use, and returns their slots. @throws LockReentryError */
  #reuse(owner: object, keys: readonly string[], options: ResolvedOptions, retains: boolean): readonly Slot[] {
    const { minHold } = options;
    const reused: Slot[] = [];
    for (const slot of this.#slotsOf(owner, keys)) {
      if (slot.isInUse || reused.some(({ key }) => key === slot.key)) continue;

      const canReuse = isAsStrict(slot.hold!, options) && (retains || minHold === 0);
      if (slot.hold!.hasEnded) {
        this.#remove([slot]); // the application has called release()
      } else if (canReuse) {
        reused.push(slot);
      } else {
        throw new LockReentryError(slot.key, 'request');
      }
    }

    for (const slot of reused) slot.isInUse = true;
    return reused;
  }

  /** Adds a slot for each key that a call acquires itself, so that the request keeps that lock too. */
  #reserve(owner: object, keys: readonly string[], mode: LockMode): readonly Slot[] {
    const reserved = keys.map((key) => ({ owner, key, mode, hold: undefined, outcome: undefined, isInUse: true }));
    this.#slots = this.#slots.concat(reserved);
    return reserved;
  }

  /** Rejects a call that cannot borrow, and would wait for a lock of its own request. @throws LockReentryError */
  rejectKept(owner: object, keys: readonly string[]): void {
    const kept = this.#slotsOf(owner, keys).find(({ hold }) => !hold?.hasEnded);
    if (kept) throw new LockReentryError(kept.key, 'request');
  }

  /**
   * Releases all locks. Does not wait for a critical section that is still running: its locks are
   * released when it ends.
   *
   * @throws LockLostError if a lock that the request kept was lost. The error carries the `result` argument
   */
  release(result?: unknown): Promise<void> {
    this.hasEnded = true;
    for (const hold of this.#aborted.splice(0)) void hold.end({ error: hold.lostError() });

    const idle = idleOf(this.#slots);
    this.#slots = [];
    return releaseAll(idle).then(() => {
      const lost = idle.find(({ hold }) => hold!.isLost);
      if (lost) throw lost.hold!.lostError(result);
    });
  }

  /** Like `release`, but keeps the locks until `work` has resolved. No call reuses them meanwhile. Never rejects. */
  async releaseAfter(work: Promise<unknown>): Promise<void> {
    const idle = idleOf(this.#slots);
    this.#remove(idle);
    void this.release();

    await work;
    await releaseAll(idle);
  }

  /**
   * Implements `Loan.end`. The request does not keep a lost lock, so that the call reports the loss and a retry
   * acquires a new lock. After `shutdownTimeout`, the lease is still valid, and protects the interceptors' rollback.
   */
  #takeBack(lent: readonly Slot[], holds: readonly Hold[], outcome: Outcome): readonly Hold[] {
    const retained: Hold[] = [];
    for (const slot of lent) {
      const hold = holds.find(({ key }) => key === slot.key);
      const isWanted = hold !== undefined && this.#slots.includes(slot);
      if (isWanted && hold.held) {
        slot.hold = hold;
        slot.outcome = outcome;
        slot.isInUse = false;
        retained.push(hold);
      } else if (isWanted && hold.outlastsShutdown) {
        this.#remove([slot]);
        this.#aborted.push(hold);
        retained.push(hold);
      } else {
        this.#remove([slot]);
      }
    }

    for (const wake of this.#onReturn.splice(0)) wake();
    return holds.filter((hold) => !retained.includes(hold));
  }

  #slotsOf(owner: object, keys: readonly string[]): readonly Slot[] {
    return this.#slots.filter((slot) => slot.owner === owner && keys.includes(slot.key));
  }

  #remove(slots: readonly Slot[]): void {
    this.#slots = this.#slots.filter((slot) => !slots.includes(slot));
  }
}

/** Returns the slots that no call is using, newest first, which is the order in which to release them. */
function idleOf(slots: readonly Slot[]): readonly Slot[] {
  return slots.filter(({ isInUse }) => !isInUse).reverse();
}

function releaseAll(idle: readonly Slot[]): Promise<unknown> {
  const ends = idle.map(({ hold, outcome }) => hold!.end(outcome!));
  return ends.length === 1 ? ends[0]! : Promise.all(ends);
}
