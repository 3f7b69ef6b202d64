import { captureSection } from '../../core/sections/sections';
import { mayBeOpen } from '../../core/transactions/open-transactions';
import type { MethodCall } from './locked-method';

/** The call of a decorator, which keeps critical sections open until it has finished. */
export interface Keeper {
  readonly kept: Set<KeptSection>;
}

/** How a locked call relates to one decorator above it. */
export interface Link<K extends Keeper = Keeper> {
  readonly keeper: K;
  /** The visible transactions of the call that this decorator, or one further out, has begun. */
  readonly transactions: readonly object[];
  /** Whether the decorator had reached a lock before. */
  readonly isRepeat: boolean;
}

/** A critical section whose method has returned, and which the decorators above its lock keep open. */
export class KeptSection {
  /** Runs a function inside the critical section. */
  readonly enter = captureSection();
  readonly #outcome = Promise.withResolvers<void>();

  /** Create it inside the critical section. */
  constructor(
    readonly call: MethodCall,
    readonly args: readonly unknown[],
    /** The decorators that still keep the section, innermost first. */
    private readonly links: Link[],
    /** Settles when the lock has been released. */
    private readonly released: Promise<unknown>,
  ) {
    for (const { keeper } of links) keeper.kept.add(this);
  }

  /** Resolves when the decorators have succeeded. Rejects with their error, so that `once` is not recorded. */
  get outcome(): Promise<void> {
    return this.#outcome.promise;
  }

  transactionsOf(keeper: Keeper): readonly object[] {
    return this.links[this.#indexOf(keeper)]!.transactions;
  }

  /** Checks whether the decorator may have yet to commit a visible transaction of this section. */
  isUncommittedIn(keeper: Keeper): boolean {
    return this.transactionsOf(keeper).some(mayBeOpen);
  }

  /** Checks whether the section may belong to another call of the decorator. */
  mayBeStrayIn(keeper: Keeper): boolean {
    return this.links[this.#indexOf(keeper)]!.isRepeat && !this.isUncommittedIn(keeper);
  }

  /** Removes a decorator that has succeeded. Ends the section, and waits for the release, unless another keeps it. */
  leave(keeper: Keeper): Promise<unknown> {
    return this.#remove(keeper, 1);
  }

  /** Like `leave`, but also removes the decorators further out. Those further in may still be committing. */
  abandon(keeper: Keeper, failure?: { error: unknown }): Promise<unknown> {
    return this.#remove(keeper, Infinity, failure);
  }

  #remove(first: Keeper, count: number, failure?: { error: unknown }): Promise<unknown> {
    const removed = this.links.splice(this.#indexOf(first), count);
    for (const { keeper } of removed) keeper.kept.delete(this);
    if (this.links.length > 0) return Promise.resolve();

    if (failure) this.#outcome.reject(failure.error);
    else this.#outcome.resolve();
    return this.released;
  }

  #indexOf(keeper: Keeper): number {
    return this.links.findIndex((link) => link.keeper === keeper);
  }
}
