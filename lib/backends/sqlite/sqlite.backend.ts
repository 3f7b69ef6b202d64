import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { LockBackend } from '../../core/backend';
import { type Check, expected, option, resolveOptions, unwrapped, warnOfSecond } from '../../core/input/checks';
import { duration } from '../../core/input/duration';
import type { Duration, OrUndefined } from '../../core/input/options';
import { ConnectingBackend, EVERY_FEATURE } from '../kit/connecting-backend';
import { ME } from './entry';
import { SqliteStore } from './store';

/** Options of `sqliteBackend`. */
export interface SqliteBackendOptions {
  /** The path or URL of the file, which is created if there is none. A relative path is another file in another working directory. */
  file: string | URL;
  /** How long other processes may block the file before a lock fails with `LockUnavailableError`. Default: `'2s'`. */
  commandTimeout?: Duration;
}

/** The whole path of a file that may be given as a URL. */
export const fileOf: Check<string> = (name, value) => {
  const text = typeof value === 'string' || value instanceof URL ? unwrapped(String(value)) : '';
  if (/^file:\/(?:\/\/)?(?!\/)/i.test(text)) return fileURLToPath(text);
  const plain = text.replace(/^(?:jdbc:)?(?:sqlite3?|file):(?:\/\/)?/i, '').replace(/^~(?=\/)/, homedir); // shells leave it in a URL
  if (!/^$|^(undefined|null)$|^:memory:|^\w+:\/\/|[?&]mode=/i.test(plain)) return resolve(plain);
  const orMemory = plain.startsWith(':memory') ? ', or use memoryBackend()' : '';
  throw expected(name, `the path of a file such as "locks.db"${orMemory}`, value);
};

const OPTIONS = {
  file: { check: fileOf, otherwise: undefined, refusesUndefined: true },
  commandTimeout: option(duration(10), 2_000),
};

/**
 * Keeps locks in a file, for all processes of one machine: workers of PM2 or `node:cluster`, and scripts beside them. Needs no server.
 *
 * @param target - the path of the file, or options
 * @throws LockConfigError if an option is invalid
 */
export function sqliteBackend(target: string | URL | OrUndefined<SqliteBackendOptions>): LockBackend {
  warnOfSecond('sqliteBackend', arguments, 'file');
  const isFile = typeof target !== 'object' || target instanceof URL;
  const given = resolveOptions('sqliteBackend', isFile ? { file: target } : target, OPTIONS);
  const file = given.file ?? fileOf('file', undefined);
  return new ConnectingBackend('sqlite', () => new SqliteStore(file, given.commandTimeout, ME), EVERY_FEATURE);
}
