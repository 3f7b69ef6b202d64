// Reads the application's current transaction through the option `transactions`, and checks that it is reliable.
import { LockConfigError } from '../errors';
import type { Transactions } from '../options';
import { manualPage } from '../runtime/manual';
import { CapturedContext, rootContext } from '../sections/contexts';
import { isPrisma } from './clients';
import { isTransactionHost, watchHost } from './transaction-host';
import { hasEnded, transactionId } from './transaction-id';
import { isKnownToBeOver } from './watched-transactions';

/** The application's async context, which holds its current transaction. */
export class TransactionContext {
  #isTxValid: boolean;
  /** Whether the context keeps a transaction that has ended, and that would still send statements. */
  #keepsEndedTransaction: boolean | undefined;

  /** @param areLocksTransactional - `false` for a test backend, which ignores the transaction */
  constructor(
    private readonly transactions: Transactions,
    areLocksTransactional: boolean,
  ) {
    // nestlock learns from a host itself when a transaction ends. A test's host may begin no transactions.
    const isHost = isTransactionHost(transactions);
    if (isHost) watchHost(transactions);

    const needsChecks = areLocksTransactional && !isHost;
    this.#isTxValid = !needsChecks;
    this.#keepsEndedTransaction = needsChecks ? undefined : false;
  }

  /** Whether the checks have their result. */
  get isChecked(): boolean {
    return this.#keepsEndedTransaction !== undefined;
  }

  /**
   * Returns the current transaction. Outside a transaction, returns the ORM's ordinary client, or `undefined` if
   * reading `tx` throws.
   */
  current(): unknown {
    try {
      return this.transactions.tx;
    } catch {
      return undefined;
    }
  }

  idOutsideTransactions(): Promise<number | undefined> {
    return rootContext.run(() => transactionId(this.current()));
  }

  /** Returns a function that checks later whether the transaction of the current async context still looks open. */
  follow(): () => Promise<boolean> {
    const id = transactionId(this.current());
    const context = new CapturedContext();

    const isStillOpen = (): boolean => {
      const current = this.current();
      return transactionId(current) === id && !isOver(current);
    };
    return () => context.run(isStillOpen);
  }

  /** Runs work in a new transaction. The first commit shows whether the context keeps an ended transaction. */
  async begin<T>(work: () => Promise<T>): Promise<T> {
    if (this.isChecked) return this.transactions.withTransaction(work);

    let check: (() => Promise<boolean>) | undefined;
    const result = await this.transactions.withTransaction(() => {
      check = this.#checkAfterCommit();
      return work();
    });

    if (check) this.#keepsEndedTransaction = await check();
    return result;
  }

  /** Returns `undefined` if the context has no transaction, as at startup in a context that needs a request. */
  #checkAfterCommit(): (() => Promise<boolean>) | undefined {
    const tx = this.current();
    if (transactionId(tx) === undefined) return undefined;

    const rejectsLateStatements = isPrisma(tx);
    return rejectsLateStatements ? async () => false : this.follow();
  }

  /** Checks that `tx`, as read inside a transaction, identifies that transaction. @throws LockConfigError */
  async checkTx(tx: unknown): Promise<void> {
    if (this.#isTxValid) return;

    const id = transactionId(tx);
    const isStable = id === transactionId(this.current());
    const isShared = id !== undefined && id === (await this.idOutsideTransactions());
    if (isShared || !isStable) throw new LockConfigError(AMBIGUOUS_TX);
    this.#isTxValid = id !== undefined;
  }

  /** Rejects a context that is known to keep an ended transaction. @throws LockConfigError */
  rejectIfUnreliable(): void {
    if (this.#keepsEndedTransaction) throw new LockConfigError(KEPT_TX);
  }
}

/** Checks whether the ORM or a wrapped method has reported the end of a transaction. */
export function isOver(transaction: unknown): boolean {
  return hasEnded(transaction) || isKnownToBeOver(transaction);
}

const AMBIGUOUS_TX =
  '"transactions.tx" does not identify the current transaction, so nestlock cannot tell when a lock ends. ' +
  'Pass the TransactionHost of @nestjs-cls/transactional as "transactions", or make "tx" a getter that returns ' +
  "each transaction's own object, without a wrapper. " +
  'With typeorm-transactional: get tx() { return dataSource.manager; }. ' +
  "With Sequelize and CLS: get tx() { return namespace.get('transaction'); }";

const KEPT_TX =
  '"transactions.tx" still returns a transaction after its commit. A locked call from a timer or listener would use ' +
  'that connection while it serves another request, and lose its writes. Keep the transaction in a property of your ' +
  "store, and clear that property in a finally block at the end of the transaction's callback. " +
  `See ${manualPage('guide/transactions.md#with-your-own-context')}.`;
