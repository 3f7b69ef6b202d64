import { warnOfSurplus } from '../../../core/input/checks';
import { statementsIn } from '../within/application-transaction';
import { checkUpdated, type Notation, versionedUpdate, type VersionedUpdate } from '../within/update-versioned';

const NOTATION: Notation = { quote: '"', parameter: (position) => `$${position}` };

/**
 * Updates one row of your table if it still has the version that you have read, and increments the version. In a lock of the
 * strategy `'optimistic'`, a conflict makes the section run again. In any other transaction, roll back and run it again yourself.
 *
 * @example
 * const { balance, version } = await read(id);
 * await updateVersioned(transactionOf(lock), { table: 'account', id, version, set: { balance: balance - 10 } });
 *
 * @param client - a client, a pool or a transaction of `pg` or of a mapper, as for `acquireWithin`. A function receives the
 * statement and its values
 * @throws LockConflictError if the row has another version or does not exist
 * @throws LockConfigError if the update is invalid, or has changed several rows: then roll back
 */
export async function updateVersioned(client: unknown, update: VersionedUpdate): Promise<void> {
  warnOfSurplus('updateVersioned()', arguments, 2);
  const { sql, values } = versionedUpdate(update, NOTATION);
  const rows = await statementsIn(client, 'updateVersioned()')(`${sql} RETURNING 1 AS updated`, values);
  checkUpdated(rows.length, update);
}
