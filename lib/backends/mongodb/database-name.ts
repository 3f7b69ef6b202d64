import type { MongoClient } from 'mongodb';
import { LockConfigError } from '../../core/errors';
import { STOP_ALL_INSTANCES } from '../../core/runtime/manual';

const NO_DATABASE =
  'The MongoDB settings name no database, so unrelated applications could share the locks. ' +
  'If instances have already run with these settings, keep their locks: set options.dbName to "test". ' +
  `Otherwise, set it to the database of your application. ${STOP_ALL_INSTANCES} ` +
  `In the CLI, add the database of the application's locks to the URL ("test" if it has named none), ` +
  'and "authSource=admin" if the user is defined in "admin" and the URL has no "authSource".';

/**
 * Rejects the driver's default database, "test", unless the URL names it.
 *
 * @param client - the backend's client
 * @param target - the URL, or the application's `MongoClient`
 * @throws LockConfigError
 */
export function rejectUnnamedDatabase(client: MongoClient, target: string | object): void {
  // A client has no public property for its URL. Without this one, a client that names "test" is rejected too.
  const url = typeof target === 'string' ? target : (target as { s?: { url?: string } }).s?.url;
  const isNamed = client.options.dbName !== 'test' || /\/\/[^/]*\/test(\?|$)/.test(url ?? '');
  if (isNamed) return;

  throw new LockConfigError(NO_DATABASE);
}
