// A decorator above the lock, such as `@Transactional()`, may commit after the locked method has returned. The method's
// result is therefore passed on early, and its critical section is kept open until those decorators have finished.
//
// The decorators may also make further locked calls, which must not wait for a section that is kept for them:
// - A call with the same key in the same transaction joins that section.
// - A retry ends the section as a failure, so that `once` is not recorded.
// - Any other call of the method or for the key ends the section as a success, unless its transaction is still open.
import { LockLostError } from '../../core/errors';
import { setImmediate } from '../../core/runtime/clock';
import { contextOf } from '../../core/sections/contexts';
import { captureSection } from '../../core/sections/sections';
import { mayBeOpen } from '../../core/transactions/open-transactions';
import type { LockedMethod, MethodCall } from './locked-method';

/** A critical section whose method has returned. */
export interface KeptSection {
  readonly call: MethodCall;
  /** Runs a function inside the critical section. */
  readonly enter: <T>(work: () => T) => T;
  readonly succeed: () => void;
  readonly fail: (error: unknown) => void;
  /** Settles when the lock has been released. */
  readonly released: Promise<unknown>;
}

const storage = contextOf<OuterCall | undefined>('outer call');

/** One call of the decorators above a lock. */
export class OuterCall {
  /** The promise that the lock has returned to the decorators. */
  innerPromise: Promise<unknown> | undefined;
  /** The locked calls whose method has yet to return. Each is resolved when it has. */
  readonly #pending = new Map<MethodCall, PromiseWithResolvers<void>>();
  readonly #kept = new Set<KeptSection>();
  /** The releases of the sections that have ended early, as a success. */
  readonly #releases: Promise<unknown>[] = [];
  /** The decorators that have made this call, if any. */
  #caller = storage.getStore();
  #hasParallelCalls = false;
  #hasEnded = false;

  constructor(
    /** The locks below the decorators, outermost first. */
    readonly locks: readonly LockedMethod[],
    private args: readonly unknown[],
    /** The transactions that were open before the decorators were called. */
    readonly earlierTransactions: readonly object[],
  ) {}

  /** Returns the running call of the decorators above this lock, if there is one. */
  static above(lock: LockedMethod): OuterCall | undefined {
    const outer = storage.getStore();
    if (!outer || outer.#hasEnded) return undefined;
    return outer.locks.includes(lock) ? outer : undefined;
  }

  /** Checks whether decorators make this call, and have made another one that it must take into account. */
  static hasEarlierCall(call: MethodCall): boolean {
    for (let outer = storage.getStore(); outer; outer = outer.#caller) {
      if (outer.#kept.size > 0 || outer.#pendingTwinOf(call)) return true;
    }
    return false;
  }

  /** Ends the kept sections that are in the way of a call. Returns the section that the call must join, if any. */
  static async makeWayFor(call: MethodCall, args: readonly unknown[]): Promise<KeptSection | undefined> {
    // A queue may start its next call in the async context of the previous one, whose decorators are about to finish.
    await new Promise((resolve) => setImmediate(resolve));

    const current = storage.getStore()!;
    for (let twin = current.#pendingTwinOf(call); twin; twin = current.#pendingTwinOf(call)) await twin;

    const joined = [...current.#kept].find((section) => areTwins(section.call, call));
    if (joined) return joined;

    for (let outer: OuterCall | undefined = current; outer; outer = outer.#caller) {
      await Promise.allSettled(outer.#endSectionsBefore(call, args));
    }
    return undefined;
  }

  /** Calls the decorators. */
  run<T>(decorators: () => T): T {
    return storage.run(this, decorators);
  }

  /** Calls what is below a lock. The calls that the method itself makes do not belong to the decorators. */
  callBelow(lock: LockedMethod, call: () => unknown): unknown {
    return lock === this.locks.at(-1) ? storage.run(undefined, call) : call();
  }

  onCall(call: MethodCall): void {
    this.#hasParallelCalls ||= this.#pending.keys().some((other) => other.method === call.method);
    this.#pending.set(call, Promise.withResolvers());
  }

  /** Called when the method has returned, or the call has ended without that. */
  onReturn(call: MethodCall): void {
    this.#pending.get(call)?.resolve();
    this.#pending.delete(call);
  }

  /**
   * Checks whether the section of a method that has just returned must be kept.
   *
   * @throws LockLostError if the decorators have given up, as a timeout does, so that their transaction rolls back
   */
  mustKeep(call: MethodCall, result: unknown): boolean {
    const isInTransaction = call.transactions.some(mayBeOpen);
    if (this.#hasEnded && isInTransaction) throw new LockLostError(String(call.key), { reason: 'released', result });
    if (this.#hasEnded) return false;

    // The decorators may be awaiting a parallel call, which needs this lock.
    return isInTransaction || !this.#hasParallelCalls;
  }

  /**
   * Keeps the current critical section. Resolves when the decorators have succeeded, and rejects with their error.
   *
   * @param released - settles when the lock has been released
   */
  keep(call: MethodCall, released: Promise<unknown>): Promise<void> {
    const { promise, resolve: succeed, reject: fail } = Promise.withResolvers<void>();
    this.#kept.add({ call, enter: captureSection(), succeed, fail, released });
    this.onReturn(call);
    return promise;
  }

  /** Waits for the decorators, and then for the releases. @throws their error, or LockLostError */
  async finish(decorators: Promise<unknown>): Promise<unknown> {
    let result: unknown;
    try {
      result = await decorators;
    } catch (error) {
      for (const section of this.#kept) section.fail(error);
      await Promise.allSettled(this.end());
      throw error;
    }

    const releases = this.end();
    await Promise.allSettled(releases);
    await Promise.all(releases);
    return result;
  }

  /** Ends the sections, and clears the references, since a timer of the decorators may keep this call in memory. */
  end(): Promise<unknown>[] {
    this.#hasEnded = true;
    this.#caller = undefined;
    this.innerPromise = undefined;
    this.args = [];

    for (const section of this.#kept) void this.#succeed(section);
    return this.#releases.splice(0);
  }

  /** Returns a promise that resolves when an earlier call with the same key and transaction has returned. */
  #pendingTwinOf(call: MethodCall): Promise<void> | undefined {
    if (call.transactions.length === 0) return undefined;

    for (const [other, returned] of this.#pending) {
      if (other === call) break;
      if (areTwins(other, call)) return returned.promise;
    }
    return undefined;
  }

  /** Ends the sections that must not be kept during this call, and returns their releases. */
  #endSectionsBefore(call: MethodCall, args: readonly unknown[]): Promise<unknown>[] {
    const sections = [...this.#kept].filter((section) => !sharesTransaction(section.call, call));
    const isSameMethod = this.locks.includes(call.method);

    const isRetry = isSameMethod && sections.some((section) => this.#isRetry(section.call, call, args));
    if (isRetry) return sections.map((section) => this.#failForRetry(section));

    const inTheWay = sections.filter((section) => isSameMethod || sharesKey(section.call, call));
    const committed = inTheWay.filter((section) => !section.call.transactions.some(mayBeOpen));
    return committed.map((section) => this.#succeed(section));
  }

  /**
   * Tells a retry from a duplicate in a list, which `once` must skip. A retry has a new transaction, or receives the
   * arguments of the decorators rather than one item of them.
   */
  #isRetry(earlier: MethodCall, call: MethodCall, args: readonly unknown[]): boolean {
    if (!sharesKey(earlier, call)) return false;
    return earlier.transactions.length > 0 || this.args.every((arg) => args.includes(arg));
  }

  #failForRetry(section: KeptSection): Promise<unknown> {
    this.#kept.delete(section);
    section.fail(new Error(`A decorator has repeated the call of ${section.call.method.where}.`));
    return section.released;
  }

  #succeed(section: KeptSection): Promise<unknown> {
    this.#kept.delete(section);
    section.succeed();
    this.#releases.push(section.released);
    return section.released;
  }
}

/** Checks whether two calls of one lock have the same keys, and run in the same transaction. */
function areTwins(a: MethodCall, b: MethodCall): boolean {
  return a.method === b.method && String(a.key) === String(b.key) && sharesTransaction(a, b);
}

function sharesTransaction(a: MethodCall, b: MethodCall): boolean {
  return a.transactions.some((transaction) => b.transactions.includes(transaction));
}

function sharesKey(a: MethodCall, b: MethodCall): boolean {
  const keys = [b.key].flat();
  return a.locks === b.locks && [a.key].flat().some((key) => keys.includes(key));
}
