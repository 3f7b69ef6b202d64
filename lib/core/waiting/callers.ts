import { canShareGrant } from '../input/options';
import { LinkedList } from '../runtime/linked-list';
import type { Caller } from './caller';

/** The waiting callers of one key, in the order of their arrival. */
export class Callers extends LinkedList<Caller> {
  /** The last caller that `countCompatible` has counted, and the count up to that caller. */
  #lastAlike: Caller | undefined;
  #alike = 0;
  /**
   * The callers that need an action once the lock is known to be busy: a `contended` event, or a rejection after
   * `waitTimeout`.
   */
  readonly #undecided = new Set<Caller>();
  /** A lower bound of the `permits` option of the callers in `#undecided`. */
  #fewestPermits = Infinity;
  #hasMinHold = false;

  override add(caller: Caller): void {
    super.add(caller);
    this.markUndecided(caller);
    this.#hasMinHold ||= caller.options.minHold > 0;
  }

  override delete(caller: Caller): void {
    if (!this.has(caller)) return;

    if (this.#lastAlike && caller.arrival <= this.#lastAlike.arrival) this.#alike--;
    if (caller === this.#lastAlike) this.#lastAlike = caller.previous;

    this.#undecided.delete(caller);
    super.delete(caller);
  }

  /**
   * Counts the callers at the head of the queue that have the same mode, permits and ttl.
   * Takes amortised constant time.
   */
  countCompatible(): number {
    let next = this.#lastAlike ? this.#lastAlike.next : this.first;
    while (next && canShareGrant(next.options, this.first!.options)) {
      this.#lastAlike = next;
      this.#alike++;
      next = next.next;
    }
    return this.#alike;
  }

  markUndecided(caller: Caller): void {
    if (!this.has(caller)) return;
    this.#undecided.add(caller);
    this.#fewestPermits = Math.min(this.#fewestPermits, caller.options.permits);
  }

  markDecided(caller: Caller): void {
    this.#undecided.delete(caller);
  }

  /**
   * Empties `#undecided` and returns its callers.
   * Returns none if `holders` is below every caller's `permits`: the lock is not busy.
   */
  takeUndecided(holders: number): readonly Caller[] {
    if (this.#undecided.size === 0 || holders < this.#fewestPermits) return [];

    const callers = [...this.#undecided];
    this.#undecided.clear();
    this.#fewestPermits = Infinity;
    return callers;
  }

  readonly longestMinHold = (): number => {
    if (!this.#hasMinHold) return 0;
    return this.toArray().reduce((longest, { options }) => Math.max(longest, options.minHold), 0);
  };
}
