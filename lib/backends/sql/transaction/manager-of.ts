import { expected, warnOfSurplus } from '../../../core/input/checks';
import { LockConfigError } from '../../../core/errors';
import type { Lock } from '../../../core/lock';
import { isDataSource } from '../database/data-source';
import { transactionGrantOf } from './transaction-of';

/**
 * Returns a TypeORM `EntityManager` for the lock's transaction. Writes through its repositories, query builders and nested
 * transactions are committed when the lock is released, and rolled back if the critical section throws or the lock is lost. Do not
 * use other managers or repositories in the critical section: they write through separate connections.
 *
 * @example
 * await locks.run(`account:${id}`, async (lock) => {
 *   await managerOf(lock, dataSource).decrement(Account, { id }, 'balance', amount);
 * });
 *
 * @param dataSource - the `DataSource` with your entities. Default: the `DataSource` that was passed to the backend
 * @throws LockConfigError if the lock has no transaction or was returned by `acquire()`, or if no `DataSource` is available
 * @throws LockLostError if the lock is no longer held
 */
export function managerOf<Manager>(
  lock: Lock,
  dataSource?: { createQueryRunner(): { readonly manager: Manager } },
): Manager {
  warnOfSurplus('managerOf()', arguments, 2);
  const grant = transactionGrantOf(lock, 'managerOf()');
  const source = dataSource ?? grant.pool;
  if (!isDataSource(source)) {
    if (dataSource) throw expected('dataSource', 'a DataSource of TypeORM', dataSource);
    throw new LockConfigError(
      'managerOf() needs a DataSource as its second argument, since the backend was created without one.',
    );
  }
  const { managers } = grant;
  if (!managers.has(source)) {
    const runner = source.createQueryRunner() as { readonly manager: Manager };
    // A runner with an open transaction uses savepoints for nested ones.
    const state = { databaseConnection: grant.client, isTransactionActive: true, transactionDepth: 1 };
    Object.assign(runner, state, { release: () => Promise.resolve() });
    managers.set(source, runner.manager);
  }
  return managers.get(source) as Manager;
}
