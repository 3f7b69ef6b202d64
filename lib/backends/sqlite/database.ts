import { accessSync, constants, existsSync, realpathSync, statfsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { machineNow } from '../../core/runtime/clock';
import { LockConfigError } from '../../core/errors';

/** What node:sqlite and better-sqlite3 have in common. */
export interface Database {
  exec(sql: string): unknown;
  prepare(sql: string): Statement;
  close(): unknown;
}

export interface Statement {
  get(...values: (string | number)[]): unknown;
  all(...values: (string | number)[]): unknown[];
  run(...values: (string | number)[]): { readonly changes: number | bigint };
}

/** Identifies the file as one of nestlock. */
const APPLICATION = 0x6e6c_6f63;
/** What is in the file. A release that knows only a smaller number refuses it. */
const VERSION = 1;

/** The entry of the key '' is the last fencing token: on the same page as the locks, it costs nothing. */
const TABLES = `
  CREATE TABLE lock (key TEXT PRIMARY KEY, entry NOT NULL) WITHOUT ROWID;
  INSERT INTO lock VALUES ('', 0);
  CREATE TABLE done (key TEXT PRIMARY KEY, began REAL NOT NULL, until REAL NOT NULL) WITHOUT ROWID;
  CREATE INDEX done_until ON done (until);
  PRAGMA application_id = ${APPLICATION};
  PRAGMA user_version = ${VERSION};`;

/** The numbers that Linux gives to NFS, SMB (3), 9p, FUSE, Ceph, Lustre, AFS, OCFS2, GFS2, and folders of VirtualBox. */
const NETWORKED = '6969 517b ff534d42 fe534d42 1021997 65735546 c36400 bd00bd0 5346414f 7461636f 1161970 786f4256';
const OVERLAY = '794c7630';

/** The number of its file system, or of that in which it would be made. */
function fileSystemOf(file: string): string {
  const found = [file, dirname(file)].find(existsSync);
  return process.platform === 'linux' && found !== undefined ? statfsSync(found).type.toString(16) : 'unknown';
}

/** The file, as messages call it. */
export function placeOf(file: string): string {
  return `the file ${file}${fileSystemOf(file) === OVERLAY ? ', which only this container sees' : ''}`;
}

/** Opens the file, and prepares it if it is new. @throws LockConfigError, or an error of SQLite */
export function openDatabase(path: string): Database {
  if (!existsSync(dirname(path)))
    throw new LockConfigError(`There is no folder ${dirname(path)} for the file of the locks.`);
  if (existsSync(path)) accessSync(path, constants.R_OK | constants.W_OK); // or SQLite would leave files that others cannot write
  checkPlace(existsSync(path) ? realpathSync(path) : path);
  const database = new (loadSqlite())(path);
  try {
    checkPlace(realpathSync(path)); // the path may have been a link to nothing
    prepare(database, path);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

function checkPlace(file: string): void {
  const stat = statSync(file, { throwIfNoEntry: false });
  if (stat?.isDirectory())
    throw new LockConfigError(`${file} is a folder. Name a file in it, such as ${join(file, 'locks.db')}.`);
  if (NETWORKED.split(' ').includes(fileSystemOf(file))) {
    throw new LockConfigError(
      `The file ${file} cannot keep locks, since several machines may share its file system. Use a local disk, or a volume ` +
        'for containers. For several machines, use another backend.',
    );
  }
  if (fileSystemOf(file) !== fileSystemOf(dirname(file)) || (stat?.nlink ?? 1) > 1) {
    throw new LockConfigError(
      `The file ${file} cannot keep locks under two names, since others belong to it by name. ` +
        'Use one name and, in containers, mount the folder, not only the file.',
    );
  }
}

function prepare(database: Database, file: string): void {
  const read = (sql: string): unknown => Object.values(database.prepare(sql).get() as object)[0];
  const isNew = (): boolean => read('SELECT count(*) FROM sqlite_schema') === 0;
  database.exec('PRAGMA busy_timeout = 0');
  if (isNew()) database.exec('PRAGMA page_size = 2048; PRAGMA journal_mode = WAL');
  database.exec('BEGIN IMMEDIATE');
  if (isNew()) database.exec(TABLES); // else another process was faster
  if (read('PRAGMA application_id') !== APPLICATION)
    throw new LockConfigError(`The file ${file} is another database. Give the locks a file of their own.`);
  if ((read('PRAGMA user_version') as number) > VERSION)
    throw new LockConfigError(`A newer release of nestlock uses the file ${file}. Update this one.`);
  // When the machine has restarted, its time begins again, and nobody has a lock.
  const times = ['holders[0].since', 'open'].map((name) => `coalesce(entry ->> '$.${name}', 0)`);
  database.prepare(`DELETE FROM lock WHERE key <> '' AND max(${times.join()}) > ?`).run(machineNow());
  // Locks need not survive a power failure, so they do not wait for the disk. The file does survive it.
  database.exec('COMMIT; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 2000');
}

type Driver = new (path: string) => Database;

export function loadSqlite(): Driver {
  // Not by `require`: some bundlers and versions of Jest do not know this module.
  const builtIn = process.getBuiltinModule('node:sqlite') as { readonly DatabaseSync: Driver } | undefined;
  if (builtIn) return builtIn.DatabaseSync;
  try {
    const driver = require('better-sqlite3') as Driver;
    new driver(':memory:').close(); // only now it loads its native part
    return driver;
  } catch (cause) {
    const message = `sqliteBackend() needs Node.js 22.13 or newer. On ${process.version}, run: npm install better-sqlite3@12`;
    throw new LockConfigError(message, { cause });
  }
}
