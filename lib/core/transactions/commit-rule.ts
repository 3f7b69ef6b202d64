// A lock must not end inside the transaction in which it is requested:
// - A call that the transaction awaits is refused. If Nest would only log that error, the transaction fails too.
// - Any other call waits for the commit, and never changes the outcome of the transaction.
// - A handle may outlast the commit, so the transaction that awaits `acquire` fails only at an earlier release.
import { LockTransactionError } from '../errors';
import type { Hold } from '../holding/hold';
import type { ResolvedOptions } from '../input/options';
import type { LockCall } from '../lock-call';
import type { LockEngine } from '../lock-engine';
import type { RunCall } from '../sections/run-call';
import { currentRetained, type Sections } from '../sections/sections';
import { hasOwnLimit } from '../waiting/backlogs';
import type { WaitTerms } from '../waiting/caller';
import { waitUnlessAborted } from '../runtime/signals';
import { type Awaiters, findAwaiters } from './awaiters';
import { type CallerTransactions, findCallerTransactions, willLeaveContext } from './caller-transactions';
import { ambientTransactions, insideTransactionError, type TransactionReader } from './open-transactions';
import { outsideEndedTransactions, type WatchedTransaction } from './watched-transactions';

type Start<T> = (call: RunCall<T>) => Promise<T>;

/** Applies the rule to the calls of one service. */
export class CommitRule {
  constructor(
    private readonly engine: LockEngine,
    private readonly sections: Sections,
    private readonly readers: readonly TransactionReader[],
  ) {}

  /** Returns the transactions that would outlast the lock of a call. Call it before the call's first `await`. */
  transactionsOf({ callerTransactions }: Pick<LockCall, 'callerTransactions'>): CallerTransactions | undefined {
    if (callerTransactions === 'none') return undefined;
    return callerTransactions ?? findCallerTransactions(ambientTransactions(this.readers));
  }

  /**
   * Starts a call whose lock ends with its critical section: now, after the commit, or never.
   *
   * @throws LockConfigError, LockTransactionError, LockShutdownError, or the reason of the call's signal
   */
  run<T>(call: RunCall<T>, start: Start<T>): Promise<T> {
    const transactions = isExempt(call.options) ? undefined : this.transactionsOf(call.origin);
    if (!transactions || this.#isAnsweredByHolders(call)) return start(call);

    // A shutdown may follow the commit at once, and must not drop the call that has waited for it.
    return this.engine.during(async () => start(await this.#admit(call, transactions)));
  }

  /**
   * Starts a call of the option `transactions`, which would join the caller's transaction. A listener that its sender
   * cannot await would be cut off by the commit, so it waits, and then gets a transaction of its own.
   *
   * @throws LockTransactionError, LockShutdownError, or the reason of the call's signal
   */
  join<T>(call: RunCall<T>, start: Start<T>): Promise<T> {
    const { keys, options, origin } = call;
    const mayWait = origin.isListener && !options.allowInTransaction;
    const transactions = mayWait ? this.transactionsOf(origin) : undefined;
    if (!transactions?.canWait || this.#isAnsweredByHolders(call)) return start(call);

    return this.engine.during(async () => {
      const { isDetached } = await awaitersOf(transactions);
      if (!isDetached) return start(call);

      const terms = await this.#waitForEnd(keys[0]!, call, transactions);
      return outsideEndedTransactions(() => start({ ...call, ...terms }));
    });
  }

  /**
   * Acquires the locks of a handle with `hold`: now, or after the commit.
   *
   * @throws LockTransactionError, LockShutdownError, or the reason of the call's signal
   */
  acquire(
    keys: readonly string[],
    terms: WaitTerms,
    hold: (terms: WaitTerms) => Promise<readonly Hold[]>,
  ): Promise<readonly Hold[]> {
    const transactions = isExempt(terms.options) ? undefined : this.transactionsOf({});
    if (!transactions) return hold(terms);

    // nestlock cannot change the async context in which the caller of `acquire` continues.
    const canWait = transactions.canWait && transactions.watched.every(willLeaveContext);

    return this.engine.during(async () => {
      const awaiters = await awaitersOf(transactions);
      if (canWait && awaiters.isDetached) return hold(await this.#waitForEnd(keys[0]!, terms, transactions));

      const holds = await hold(terms);
      const awaiting = awaitingRoots(transactions, awaiters);
      for (const each of holds) each.onRelease(() => fail(awaiting, insideTransactionError(each.key)));
      return holds;
    });
  }

  /** Checks whether the call joins locks that outlast the transaction, or finds them busy without waiting. */
  #isAnsweredByHolders({ keys, options }: RunCall<unknown>): boolean {
    const doesNotQueue = options.reentrant || options.waitTimeout === 0;
    const isRetained = (key: string): boolean => currentRetained()?.has(this.engine, key) === true;
    return keys.every((key) => isRetained(key) || (doesNotQueue && this.sections.around(key) !== undefined));
  }

  /** Waits until the call may start, and returns it with its new terms. @throws the errors of `run` */
  async #admit<T>(given: RunCall<T>, transactions: CallerTransactions): Promise<RunCall<T>> {
    const { keys, origin } = given;
    const unheldKey = keys.find((key) => !this.sections.around(key));
    const key = unheldKey ?? keys[0]!;

    let call = given;
    let awaiters = await awaitersOf(transactions);
    if (transactions.canWait && !transactions.watched.some((each) => awaiters.transactions.includes(each))) {
      const earlier = ambientTransactions(this.readers);
      const terms = await this.#waitForEnd(key, call, transactions);
      call = { ...call, ...terms, waitsForBacklog: !hasOwnLimit(origin) };

      // typeorm-transactional 0.5 puts the enclosing transaction back into the async context.
      const isInAnother = ambientTransactions(this.readers).some((each) => !earlier.includes(each));
      if (!isInAnother && transactions.watched.every(({ outcome }) => outcome)) return call;

      // A stalled transaction may have begun to await the call after the first stack trace.
      awaiters = await findAwaiters();
    }

    // The call waits for the enclosing critical section, or gets a `LockReentryError`.
    const isHeldAround = unheldKey === undefined && awaiters.throughEmitter.length === 0;
    const isAwaited = awaitingRoots(transactions, awaiters).length > 0;
    if (isHeldAround || (transactions.mayRunInside && !isAwaited)) return call;

    const error = insideTransactionError(key, origin.method);
    fail(awaiters.throughEmitter, error);
    throw error;
  }

  /**
   * Waits until the transactions have ended or stalled. Returns the terms on which the call then waits for its lock.
   *
   * @throws LockTransactionError if one has not committed; LockShutdownError, or the reason of the call's signal
   */
  async #waitForEnd(key: string, terms: WaitTerms, { watched, ending }: CallerTransactions): Promise<WaitTerms> {
    const { engine } = this;
    const { options, since } = terms;
    const all = [...watched, ...ending];
    const firstCall = Math.min(since, ...all.map((each) => each.firstCallFor(key, since)));

    const ended = Promise.all(all.map((each) => each.wait(engine.clock)));
    const unlimited = { ...terms, options: { ...options, waitTimeout: Infinity } };
    await engine.waitOutside([key], unlimited, (signal) => waitUnlessAborted(ended, signal), { isInside: true });

    for (const { outcome } of watched) {
      if (outcome === 'rolledBack' || outcome === 'unknown') throw notCommittedError(key, outcome);
    }

    // The calls of a long transaction start together, but their deadlines stay as far apart as the calls were made.
    const waitTimeout = options.waitTimeout + Math.floor(since - firstCall);
    return { ...terms, options: { ...options, waitTimeout }, since: engine.clock.now(), isAccepted: true };
  }
}

function isExempt({ allowInTransaction, mode }: ResolvedOptions): boolean {
  return allowInTransaction === true || mode === 'shared';
}

/** Announces a call to its transactions, which may end while the stack trace is pending, and finds who awaits it. */
function awaitersOf({ watched, ending }: CallerTransactions): Promise<Awaiters> {
  for (const transaction of [...watched, ...ending]) transaction.mayHaveWaiters = true;
  return findAwaiters();
}

/** Returns the transactions, without savepoints, that await a call and would outlast its lock. */
function awaitingRoots({ watched }: CallerTransactions, awaiters: Awaiters): WatchedTransaction[] {
  return awaiters.transactions.filter((each) => !each.isSavepoint && watched.includes(each));
}

function fail(transactions: readonly WatchedTransaction[], error: Error): void {
  for (const transaction of transactions) transaction.fail(error);
}

function notCommittedError(key: string, outcome: 'rolledBack' | 'unknown'): LockTransactionError {
  const cause = outcome === 'rolledBack' ? 'was rolled back' : 'reported an error at its commit';
  return new LockTransactionError(
    `The call has not run, because the transaction in which it was made ${cause}. To run it whatever the outcome, ` +
      'set "allowInTransaction: true", but only if its lock protects nothing in that transaction.',
    { key, outcome },
  );
}
