import type { LockService } from '../../../../lib/core/lock-service';
import type { Transactions } from '../../../../lib/core/options';
import type { Database, Row, UserConnection, UserPool } from '../databases';
import { type Fixture, transactionOn } from '../support';
import { ownContext } from './own-context';

/** An application that keeps its transaction in an `AsyncLocalStorage` of its own. */
export interface Application {
  readonly pool: UserPool;
  readonly transactions: Transactions;
  readonly locks: LockService;
  /** Runs `work` in a new transaction, even inside another one. */
  requiresNew<T>(work: () => Promise<T>): Promise<T>;
  /** Runs a statement in the current transaction. */
  query(sql: string): Promise<Row[]>;
}

/** @param size - the size of the pool for the application's transactions */
export async function startApplication(at: Fixture, database: Database, size: number): Promise<Application> {
  const pool = at.pool(size);
  const { transactions, begin } = ownContext(async (callback) => {
    const connection = await pool.connect();
    return transactionOn(connection, database.begin, () => callback(connection));
  });
  const locks = await at.service({ strategy: 'transaction' }, { transactions });
  const query: Application['query'] = (sql) => (transactions.tx as UserConnection).query(sql);
  return { pool, transactions, locks, requiresNew: begin, query };
}
