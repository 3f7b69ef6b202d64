import { randomInt } from 'node:crypto';
import type { LockBackend } from './backend';
import type { NestedCalls, Nesting } from './calls/nested-calls';
import { LockConflictError, LockTimeoutError, LockTransactionError } from './errors';
import type { Hold } from './holding/hold';
import { lockOf } from './holding/hold-set';
import type { LockedBy } from './lock-call';
import type { Lock } from './lock';
import type { LockEngine } from './lock-engine';
import { sleep } from './runtime/clock';
import { waitUnlessAborted } from './runtime/signals';
import type { Loan, RetainedLocks } from './sections/retained-locks';
import type { RunCall } from './sections/run-call';
import { byKey, currentRetained, type Sections } from './sections/sections';
import type { CommitRule } from './transactions/commit-rule';
import { outsideEndedTransactions, watchedTransactions } from './transactions/watched-transactions';
import type { WaitTerms } from './waiting/caller';

/**
 * The maximum backoff after the first conflict, in ms.
 * It doubles with each further conflict, up to 128 times this value.
 */
const CONFLICT_PAUSE_MS = 10;

/**
 * Implements `run` and `acquire` of `LockService`, after validation, for locks outside the application's transactions.
 * With the option `transactions`, `TransactionSections` implements `run` instead.
 */
export class StandaloneSections {
  constructor(
    private readonly engine: LockEngine,
    private readonly backend: LockBackend,
    private readonly sections: Sections,
    readonly nested: NestedCalls,
    private readonly commitRule: CommitRule,
  ) {}

  /** Whether locks are leases, which can outlast their critical section. */
  get canRetain(): boolean {
    return !this.backend.transactional && this.backend.attempts === undefined;
  }

  /** Runs the call's function under its locks. @throws the errors of `LockService.run` */
  run<T>(call: RunCall<T>): Promise<T> {
    if (watchedTransactions().length === 0) return this.commitRule.run(call, this.#start);

    // A transaction from which the call originates may have ended when the critical section starts.
    const fn = (lock: Lock): T | PromiseLike<T> => outsideEndedTransactions(() => call.fn(lock));
    return this.commitRule.run({ ...call, fn }, this.#start);
  }

  readonly #start = <T>(call: RunCall<T>): Promise<T> => {
    if (this.sections.isAround(call.keys)) return this.nested.run(call, (nesting) => this.#run(call, nesting));
    return this.#run(call, { joined: [], missing: call.keys, isPart: true });
  };

  async #run<T>(call: RunCall<T>, nesting: Nesting, conflict?: LockConflictError): Promise<T> {
    const { engine } = this;
    const { joined, reentry, missing, isPart } = nesting;
    const { options, origin } = call;
    const retained = this.canRetain ? currentRetained() : undefined;

    let own: readonly Hold[] | undefined; // stays unset if the locks cannot be acquired
    let loan: Loan | undefined;
    try {
      // Reuse the locks that the request has kept from earlier calls, once no other call uses them.
      while (retained?.isInUse(engine, missing, options)) await this.#nextReturn(retained, missing, call);
      loan = retained?.lend(engine, missing, options, origin.retains === true);

      const keys = loan?.missing ?? missing;
      own = keys.length === 1 ? [await engine.hold(keys[0]!, call)] : await engine.holdAll(keys, call);
      if (loan && loan.holds.length > 0) own = byKey([...loan.holds, ...own]);

      const end = await this.sections.run(call, { own, joined, reentry, isPart, loan });
      if (!end.conflict) return end.result;

      const wouldRepeatWrites = own.some(({ lease }) => lease.grant.isUnused);
      if (!wouldRepeatWrites) return await this.#retry(call, nesting, end.error, conflict);

      if (end.error !== undefined) throw end.error as Error;
      throw notRepeated(call.keys);
    } catch (error) {
      if (own) throw error;

      const notKept = loan?.end(loan.holds, { error }) ?? [];
      for (const hold of notKept) void hold.end({ error });

      // If a retry times out, throw the conflict that caused the retry.
      if (conflict && error instanceof LockTimeoutError) throw conflict;
      throw await this.explain(error, origin.method);
    }
  }

  /** Waits until another call of the request has stopped using its locks. */
  #nextReturn(retained: RetainedLocks, keys: readonly string[], call: RunCall<unknown>): Promise<void> {
    const returned = (signal: AbortSignal): Promise<void> => waitUnlessAborted(retained.nextReturn(), signal);
    return this.engine.waitOutside(keys, call, returned, { isInside: true });
  }

  /** Acquires the keys, and returns a lock that the caller must release. @throws the errors of `LockService.acquire` */
  async acquire(keys: readonly string[], terms: WaitTerms, caller: Pick<LockedBy, 'isQuiet'>): Promise<Lock> {
    try {
      const holds = await this.commitRule.acquire(keys, terms, (given) => this.#holdForHandle(keys, given));
      return lockOf(holds);
    } catch (error) {
      throw await this.explain(error, caller);
    }
  }

  async #holdForHandle(keys: readonly string[], terms: WaitTerms): Promise<readonly Hold[]> {
    const { options } = terms;
    const around = this.nested.around(keys, options);
    if (around) await this.nested.checkReentry(around, options, 'handle');

    // A handle may outlive the request, so it cannot borrow its locks.
    currentRetained()?.rejectKept(this.engine, keys);
    return this.engine.holdAll(keys, terms);
  }

  /**
   * Makes a `LockTimeoutError` say who holds the lock: the enclosing critical section, or the holder that the
   * store reports.
   */
  async explain(error: unknown, { isQuiet }: Pick<LockedBy, 'isQuiet'>): Promise<unknown> {
    if (!(error instanceof LockTimeoutError) || isQuiet) return error;

    const { key, waited, status } = error as LockTimeoutError & { readonly key: string };
    const isInside = this.sections.around(key) !== undefined;
    const holder = isInside ? undefined : (await this.engine.whoHolds(key))?.label;
    return new LockTimeoutError(key, { waited, status, isInside, holder });
  }

  /**
   * Retries after a conflict, with full jitter: https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/
   */
  async #retry<T>(call: RunCall<T>, nesting: Nesting, cause: unknown, previous?: LockConflictError): Promise<T> {
    const attempts = (previous?.attempts ?? 0) + 1;
    const message = cause instanceof LockConflictError ? `Attempt ${attempts} failed. ${cause.message}` : undefined;
    const conflict = new LockConflictError(call.keys.join(', '), { attempts, cause, message });
    if (attempts >= (this.backend.attempts ?? 5)) throw conflict;

    const maxPause = CONFLICT_PAUSE_MS * 2 ** Math.min(attempts - 1, 7);
    await sleep(this.engine.clock, randomInt(maxPause));
    return this.#run(call, nesting, conflict);
  }
}

function notRepeated(keys: readonly string[]): LockTransactionError {
  return new LockTransactionError(
    "The critical section overlapped with another one, and was not repeated, because it did not use the lock's " +
      'transaction. Any writes through other connections are committed. With the strategy "optimistic", ' +
      'call transactionOf(lock) or managerOf(lock) before any early return, and write only through the result.',
    { key: keys.join(', '), outcome: 'unknown' },
  );
}
