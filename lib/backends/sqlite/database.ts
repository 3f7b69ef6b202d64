import { accessSync, constants, existsSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { HAS_MACHINE_CLOCK, machineNow } from '../../core/runtime/clock';
import { LockConfigError } from '../../core/errors';
import { checkLocation } from './location';

/** SQLite's `application_id`, which marks the file as nestlock's. */
const APPLICATION = 0x6e6c_6f63;
/** The version of the file format. nestlock rejects files with a higher version. */
const VERSION = 1;

/**
 * The row with the key '' stores the last fencing token.
 * It shares a page with the locks, so updating it costs no extra write.
 */
const TABLES = `
  CREATE TABLE lock (key TEXT PRIMARY KEY, entry NOT NULL) WITHOUT ROWID;
  INSERT INTO lock VALUES ('', 0);
  CREATE TABLE done (key TEXT PRIMARY KEY, began REAL NOT NULL, until REAL NOT NULL) WITHOUT ROWID;
  CREATE INDEX done_until ON done (until);
  PRAGMA application_id = ${APPLICATION};
  PRAGMA user_version = ${VERSION};`;

/**
 * Opens the file at `path`, which must be free of symlinks, and creates its tables if needed.
 *
 * @throws LockConfigError, SQLite's errors
 */
export function openDatabase(path: string): DatabaseSync {
  if (!HAS_MACHINE_CLOCK) {
    throw new LockConfigError(
      'The SQLite backend does not support Bun or Deno, whose processes share no monotonic clock. ' +
        'Use Node.js, or another backend.',
    );
  }

  // Check access first: otherwise SQLite would leave files behind that other users cannot write.
  if (existsSync(path)) accessSync(path, constants.R_OK | constants.W_OK);
  checkLocation(path);

  const Sqlite = loadSqlite();
  const database = new Sqlite(path);
  try {
    prepare(database, path);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

function prepare(database: DatabaseSync, file: string): void {
  const read = (sql: string): unknown => Object.values(database.prepare(sql).get() as object)[0];
  const isNew = (): boolean => read('SELECT count(*) FROM sqlite_schema') === 0;

  database.exec('PRAGMA busy_timeout = 0');
  if (isNew()) database.exec('PRAGMA page_size = 2048; PRAGMA journal_mode = WAL');

  database.exec('BEGIN IMMEDIATE');
  if (isNew()) database.exec(TABLES); // checked again, since another process may have created the tables meanwhile
  if (read('PRAGMA application_id') !== APPLICATION) {
    throw new LockConfigError(`The file ${file} is another database. Give the locks a file of their own.`);
  }
  if ((read('PRAGMA user_version') as number) > VERSION) {
    throw new LockConfigError(`A newer release of nestlock uses the file ${file}. Update this one.`);
  }

  // A reboot resets the monotonic clock, so entries with a time in the future predate it. Delete them.
  const deleteFromBeforeReboot =
    "DELETE FROM lock WHERE key <> '' " +
    "AND max(coalesce(entry ->> '$.holders[0].since', 0),coalesce(entry ->> '$.open', 0)) > ?";
  database.prepare(deleteFromBeforeReboot).run(machineNow());

  // Locks need not survive a power failure, so commits do not wait for the disk. The file itself stays consistent.
  database.exec('COMMIT; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 2000');
}

function loadSqlite(): typeof DatabaseSync {
  // Avoid `require`: some bundlers and versions of Jest do not know this module.
  const sqlite = process.getBuiltinModule('node:sqlite');
  if (sqlite) return sqlite.DatabaseSync;

  throw new LockConfigError(
    'The SQLite backend needs node:sqlite. Start Node.js without the flag --no-experimental-sqlite.',
  );
}
