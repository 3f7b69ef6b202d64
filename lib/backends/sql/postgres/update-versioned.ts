import { statementsIn } from '../within/application-transaction';
import { checkUpdated, type Notation, versionedUpdate, type VersionedUpdate } from '../within/update-versioned';

const NOTATION: Notation = { quote: '"', parameter: (position) => `$${position}` };

/**
 * Updates one row with optimistic locking: the update succeeds only if the row still has the version that you read, and
 * increments that version. Under a lock with the strategy `'optimistic'`, a conflict retries the critical section. In
 * any other transaction, roll back and retry the transaction yourself.
 *
 * @example
 * const { balance, version } = await read(id);
 * await updateVersioned(transactionOf(lock), { table: 'account', id, version, set: { balance: balance - 10 } });
 *
 * @param client - a client, pool or transaction from `pg` or an ORM, as for `acquireWithin()`; or a function that
 * receives the statement and its values, and returns the rows
 * @throws LockConflictError if the row has a different version or does not exist
 * @throws LockConfigError if `update` is invalid, or if several rows were changed. Roll back in that case
 */
export async function updateVersioned(client: unknown, update: VersionedUpdate): Promise<void> {
  const { sql, values } = versionedUpdate(update, NOTATION);
  const run = statementsIn(client, 'updateVersioned()');
  const rows = await run(`${sql} RETURNING 1 AS updated`, values);
  checkUpdated(rows.length, update);
}
