import type { LockMode, Outcome } from '../backend';
import type { Hold } from '../holding/hold';
import type { ResolvedOptions } from '../input/options';

/** One key that the handler has requested. */
interface Slot {
  /** Identifies the `LockService`. */
  readonly owner: object;
  readonly key: string;
  readonly mode: LockMode;
  /** Absent until the first critical section has ended. */
  hold: Hold | undefined;
  outcome: Outcome | undefined;
  /** Whether a call is acquiring the lock, or running under it. */
  isInUse: boolean;
}

/** The use of retained locks by one call. */
export interface Loan {
  /** The locks that the call borrows. It acquires its other keys itself. */
  readonly holds: readonly Hold[];
  /** The releases of retained locks that the call cannot borrow. It must await them before it acquires these keys. */
  readonly releases: readonly Promise<unknown>[];
  /** Ends the loan. Takes all locks of the call, and returns those that the caller must release because they are not retained. */
  end(holds: readonly Hold[], outcome: Outcome): readonly Hold[];
}

/**
 * Retains the leases of one request's handler outside its critical section, until the interceptors have finished. Calls that the
 * interceptors and pipes make for the same keys, including retries of the handler, borrow the leases one at a time.
 */
export class RetainedLocks {
  /** Usually has one element. */
  #slots: readonly Slot[] = [];
  readonly #onReturn: (() => void)[] = [];
  hasEnded = false;
  /** Whether the handler has requested a lease that will be retained after its critical section. */
  isRequested = false;

  /** @param onEarlyRelease - called when a lease is released before `release()`, because a call needs its key but cannot borrow it */
  constructor(private readonly onEarlyRelease: () => void) {}

  /** Checks whether a call must wait because another call of this request is using one of its keys. Readers do not wait for each other. */
  isInUse(owner: object, keys: readonly string[], { permits }: ResolvedOptions): boolean {
    return this.#slotsOf(owner, keys).some(
      ({ isInUse, mode }) => isInUse && (mode !== 'shared' || permits !== Infinity),
    );
  }

  /** Resolves when the next loan ends. */
  nextReturn(): Promise<void> {
    return new Promise((resolve) => this.#onReturn.push(resolve));
  }

  /** Lends the retained locks with these keys. With `retains`, also retains the other keys when the loan ends. */
  lend(owner: object, keys: readonly string[], { mode, minHold }: ResolvedOptions, retains: boolean): Loan {
    this.isRequested ||= retains;
    const lent: Slot[] = [];
    const releases: Promise<unknown>[] = [];
    for (const slot of this.#slotsOf(owner, keys)) {
      if (slot.isInUse || lent.some(({ key }) => key === slot.key)) continue;
      if (slot.hold!.hasEnded)
        this.#remove([slot]); // the application has called release()
      else if ((slot.mode === 'exclusive' || mode === 'shared') && (retains || minHold === 0)) lent.push(slot);
      else releases.push(this.giveUp(owner, [slot.key])!);
    }
    const holds = lent.map(({ hold }) => hold!);
    for (const slot of lent) slot.isInUse = true;
    for (const key of retains && !this.hasEnded ? keys : []) {
      if (holds.some((hold) => hold.key === key)) continue;
      const slot = { owner, key, mode, hold: undefined, outcome: undefined, isInUse: true };
      this.#slots = [...this.#slots, slot];
      lent.push(slot);
    }
    return { holds, releases, end: (all, outcome) => this.#takeBack(lent, all, outcome) };
  }

  /** Stops retaining these keys, so that a call can acquire them from the store. A lock in use is released after its critical section. */
  giveUp(owner: object, keys: readonly string[]): Promise<unknown> | undefined {
    const slots = this.#slotsOf(owner, keys);
    if (slots.length === 0) return undefined;
    this.onEarlyRelease();
    return this.#release(slots);
  }

  /**
   * Releases all locks. Does not wait for a critical section that is still running: its locks are released when it ends.
   *
   * @throws LockLostError if a retained lock was lost. The error carries `result`
   */
  release(result?: unknown): Promise<void> {
    this.hasEnded = true;
    const idle = idleOf(this.#slots);
    return this.#release(this.#slots).then(() => {
      const lost = idle.find(({ hold }) => hold!.isLost);
      if (lost) throw lost.hold!.lostError(result);
    });
  }

  #release(slots: readonly Slot[]): Promise<unknown> {
    this.#remove(slots);
    const ends = idleOf(slots).map(({ hold, outcome }) => hold!.end(outcome!));
    return ends.length === 1 ? ends[0]! : Promise.all(ends);
  }

  /** Ends a loan and returns the holds to release. A lost lock is not retained: the call reports the loss, and a retry reacquires it. */
  #takeBack(lent: readonly Slot[], holds: readonly Hold[], outcome: Outcome): readonly Hold[] {
    const retained: Hold[] = [];
    for (const slot of lent) {
      const hold = holds.find(({ key }) => key === slot.key);
      if (hold?.held && this.#slots.includes(slot)) {
        slot.hold = hold;
        slot.outcome = outcome;
        slot.isInUse = false;
        retained.push(hold);
      } else this.#remove([slot]);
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

/** Returns the slots that no call is using, in the order of their release. */
function idleOf(slots: readonly Slot[]): readonly Slot[] {
  return slots.filter(({ isInUse }) => !isInUse).reverse();
}
