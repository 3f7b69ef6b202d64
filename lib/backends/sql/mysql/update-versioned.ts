import { changesIn } from '../within/application-transaction';
import { checkUpdated, type Notation, versionedUpdate, type VersionedUpdate } from '../within/update-versioned';

const NOTATION: Notation = { quote: '`', parameter: () => '?' };

/**
 * Updates one row with optimistic locking: the update succeeds only if the row still has the version that you read, and
 * increments that version. Under a lock with the strategy `'optimistic'`, a conflict retries the critical section. In
 * any other transaction, roll back and retry the transaction yourself.
 *
 * @example
 * const { balance, version } = await read(id);
 * await updateVersioned(transactionOf(lock), { table: 'account', id, version, set: { balance: balance - 10 } });
 *
 * @param client - a connection, pool or transaction from `mysql2` or an ORM, as for `acquireWithin()`; or a function
 * that receives the statement and its values, and returns the driver's result
 * @throws LockConflictError if the row has a different version or does not exist
 * @throws LockConfigError if `update` is invalid, or if several rows were changed. Roll back in that case
 */
export async function updateVersioned(client: unknown, update: VersionedUpdate): Promise<void> {
  const { sql, values } = versionedUpdate(update, NOTATION);
  const run = changesIn(client, 'updateVersioned()');
  const count = await run(sql, values.map(asParameter));
  checkUpdated(count, update);
}

/**
 * Converts objects and arrays to JSON. mysql2 would expand an object to `key = value` pairs, and an array to a
 * list of values.
 */
function asParameter(value: unknown): unknown {
  const isPlain = typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
  return isPlain || Array.isArray(value) ? JSON.stringify(value) : value;
}
