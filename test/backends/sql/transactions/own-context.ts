import { AsyncLocalStorage } from 'node:async_hooks';
import type { Transactions } from '../../../../lib/core/options';

/** Runs a callback in a new transaction, and passes it the transaction's object. */
export type Begin = <T>(callback: (tx: unknown) => Promise<T>) => Promise<T>;

/** Keeps an application's transaction in an `AsyncLocalStorage` of its own, until the callback has ended. */
export function ownContext(beginInDatabase: Begin) {
  const storage = new AsyncLocalStorage<{ tx: unknown }>();

  /** Runs `work` in a new transaction, even inside another one. */
  const begin = <T>(work: () => Promise<T>): Promise<T> =>
    beginInDatabase(async (tx) => {
      const store = { tx };
      try {
        return await storage.run(store, work);
      } finally {
        store.tx = undefined;
      }
    });

  const transactions: Transactions = {
    get tx() {
      return storage.getStore()?.tx;
    },
    withTransaction: async (work) => (transactions.tx ? work() : begin(work)),
  };
  return { transactions, begin };
}
