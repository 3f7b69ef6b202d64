// A method that joins a transaction expects to run in one. If it has waited for its lock until after the commit, the
// join is repeated, and then begins a new transaction.
import { contextOf } from '../sections/contexts';
import { type TransactionLibrary, type WatchedTransaction, watchedTransactions } from './watched-transactions';

/** A call of a library that has joined a watched transaction, instead of beginning one. */
export interface Join {
  readonly transaction: WatchedTransaction;
  /** Calls the library again with the same options, and with this callback. */
  readonly repeat: (callback: () => unknown) => unknown;
}

const storage = contextOf<readonly Join[]>('joins');
const NONE: readonly Join[] = [];

/** Returns the innermost join of each library from which the current call originates. */
export function currentJoins(): readonly Join[] {
  return storage.getStore() ?? NONE;
}

/** Makes a call that joins the current transaction of the library, and records that in the async context. */
export function recordJoin(library: TransactionLibrary, repeat: Join['repeat'], call: () => unknown): unknown {
  const transaction = innermostOf(library);
  if (!transaction) return call();

  const joins = [{ transaction, repeat }];
  for (const join of currentJoins()) {
    if (join.transaction.library !== library) joins.push(join);
  }
  return storage.run(joins, call);
}

/** Runs work, after repeating each of these joins whose transaction has ended, and has not been replaced. */
export function repeatEndedJoins(joins: readonly Join[], work: () => unknown): unknown {
  const [innermost, ...outer] = joins;
  if (!innermost) return work();

  const { transaction, repeat } = innermost;
  const mustRepeat = transaction.isOver && innermostOf(transaction.library) === transaction;
  return repeatEndedJoins(outer, mustRepeat ? () => repeat(async () => work()) : work);
}

function innermostOf(library: TransactionLibrary): WatchedTransaction | undefined {
  return watchedTransactions().find((each) => each.library === library);
}
