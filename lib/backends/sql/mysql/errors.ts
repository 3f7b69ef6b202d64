import { messageOf } from '../../kit/unavailable';
import { isUnsent } from '../../kit/requests';
import { codeOf, type Fault } from '../database/failures';

export const Code = {
  lockWaitTimeout: 1205,
  deadlock: 1213,
  changedSinceSnapshot: 1020,
  unknownVariable: 1193,
  noSuchSavepoint: 1305,
  duplicateKey: 1062,
  syntax: 1064,
  unknownDatabase: 1049,
} as const;

/**
 * Classifies error codes. Sources: https://mariadb.com/kb/en/mariadb-error-codes/,
 * https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html and, for codes above 9000, ProxySQL's `lib/MySQL_Session.cpp`.
 */
const FAULTS: Readonly<Record<string | number, Fault>> = {
  [Code.deadlock]: 'conflict',
  [Code.changedSinceSnapshot]: 'conflict',
  [Code.noSuchSavepoint]: 'conflict', // a deadlock has rolled back the transaction, including an ORM's savepoint
  1412: 'conflict', // the table was altered since the snapshot
  3101: 'conflict', // another member of a replication group committed first
  [Code.lockWaitTimeout]: 'locked',
  3572: 'locked', // NOWAIT
  1146: 'noTable',
  1054: 'otherShape', // no such column
  1265: 'otherShape', // a column of another type
  1364: 'otherShape', // the table has an extra column that requires a value
  1366: 'otherShape',
  1406: 'otherShape', // a column that is too short
  1007: 'exists', // the database already exists
  1050: 'exists',
  1684: 'exists', // another process is creating the table
  1317: 'cancelled',
  1969: 'cancelled', // max_statement_time
  3024: 'cancelled', // max_execution_time
  1044: 'refused', // no privileges for the database
  1045: 'refused', // wrong password
  1046: 'refused', // no database chosen
  [Code.unknownDatabase]: 'refused',
  1129: 'refused', // the host is blocked
  1130: 'refused', // the user may not connect from this host
  1142: 'refused', // no privileges for the table
  1143: 'refused',
  1227: 'refused',
  1251: 'refused', // an authentication plugin that the driver does not support
  1524: 'refused', // the server has not loaded the authentication plugin, such as mysql_native_password since MySQL 8.4
  1698: 'refused',
  1820: 'refused', // the password has expired
  1862: 'refused',
  3118: 'refused', // the account is locked
  3955: 'refused', // the account is blocked after failed logins
  4150: 'refused', // 4150 and 4151: the account is blocked or locked (MariaDB)
  4151: 'refused',
  3159: 'refused', // the server requires TLS
  PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED: 'refused', // mysql2 needs an option to log in
  MYSQL_CLEAR_PASSWORD_NOT_ENABLED: 'refused',
  1036: 'refused', // read-only table
  1290: 'readOnly', // read-only server
  1792: 'readOnly', // read-only transaction
  1836: 'readOnly',
  1874: 'readOnly',
  1040: 'full',
  1203: 'full',
  1226: 'full',
  1053: 'ended', // the server is shutting down
  1180: 'ended', // error during COMMIT
  1927: 'ended', // connection killed
  3032: 'ended', // offline_mode
  3169: 'ended', // session killed
  4031: 'ended', // MySQL 8.0.24 or newer has closed an idle connection, which the driver notices on the next statement
  2003: 'ended', // MaxScale has no connection to the server
  2006: 'ended',
  2013: 'ended',
  9001: 'ended', // ProxySQL has no connection to the server
  9002: 'ended',
  1243: 'unprepared',
  1267: 'unprepared', // after ALTER TABLE, a parameter still has its column's earlier collation
  1295: 'unprepared',
  1461: 'unprepared',
  1615: 'unprepared',
};

export class OtherShapeError extends Error {}

export function diagnoseMysql(error: unknown): Fault | undefined {
  if (error instanceof OtherShapeError) return 'otherShape';
  // MySQL reports "unknown database" if the table's database is missing.
  // At login, the same error means that the URL is wrong instead.
  if (hasCode(error, Code.unknownDatabase) && !isUnsent(error)) return 'noTable';
  if (messageOf(error).includes('authentication using unknown plugin')) return 'refused'; // mysql2 has no code for this
  return FAULTS[codeOf(error) ?? ''] ?? (stateOf(error) === '40001' ? 'conflict' : undefined);
}

export function hasCode(error: unknown, code: number): boolean {
  return Number(codeOf(error)) === code;
}

/** Returns whether the server rejected the statement, and the connection is still usable. */
export function isRefusal(error: unknown): boolean {
  const state = stateOf(error);
  if (!state || state.startsWith('08')) return false; // class 08: connection errors
  return (error as { fatal?: unknown }).fatal !== true && diagnoseMysql(error) !== 'ended';
}

function stateOf(error: unknown): string {
  const { sqlState } = (error ?? {}) as { sqlState?: unknown };
  return typeof sqlState === 'string' ? sqlState : '';
}
