import { warnOfSurplus } from '../../../core/input/checks';
import { changesIn } from '../within/application-transaction';
import { checkUpdated, type Notation, versionedUpdate, type VersionedUpdate } from '../within/update-versioned';

const NOTATION: Notation = { quote: '`', parameter: () => '?' };

/**
 * Updates one row of your table if it still has the version that you have read, and increments the version. In a lock of the
 * strategy `'optimistic'`, a conflict makes the section run again. In any other transaction, roll back and run it again yourself.
 *
 * @example
 * const { balance, version } = await read(id);
 * await updateVersioned(transactionOf(lock), { table: 'account', id, version, set: { balance: balance - 10 } });
 *
 * @param client - a client, a pool or a transaction of `mysql2` or of a mapper, as for `acquireWithin`. A function receives the
 * statement and its values, and must return the driver's result
 * @throws LockConflictError if the row has another version or does not exist
 * @throws LockConfigError if the update is invalid, or has changed several rows: then roll back
 */
export async function updateVersioned(client: unknown, update: VersionedUpdate): Promise<void> {
  warnOfSurplus('updateVersioned()', arguments, 2);
  const { sql, values } = versionedUpdate(update, NOTATION);
  checkUpdated(await changesIn(client, 'updateVersioned()')(sql, values.map(asParameter)), update);
}

/** Converts objects and arrays to JSON, since the driver would write them as lists of assignments or values. */
function asParameter(value: unknown): unknown {
  const isPlain = typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
  return isPlain || Array.isArray(value) ? JSON.stringify(value) : value;
}
