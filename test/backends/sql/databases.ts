import { createPool, type Pool as MysqlPool } from 'mysql2/promise';
import { Pool, type PoolClient } from 'pg';
import type { SqlBackendOptions } from '../../../lib/backends/sql/database/options';
import type { MysqlBackendOptions } from '../../../lib/backends/sql/mysql';
import {
  mysqlBackend,
  mysqlTable,
  transactionOf as mysqlTransactionOf,
  updateVersioned as updateInMysql,
} from '../../../lib/backends/sql/mysql';
import type { PostgresBackendOptions } from '../../../lib/backends/sql/postgres';
import { postgresBackend, postgresTable, transactionOf, updateVersioned } from '../../../lib/backends/sql/postgres';
import type { LockBackend } from '../../../lib/core/backend';
import type { Lock } from '../../../lib/core/lock';
import type { BackendChoice } from '../../support/processes/backend-choice';
import type { Server } from '../../support/servers/server';
import { IS_MYSQL, MYSQL_PRODUCT, startMariaDb } from '../../support/servers/mariadb';
import { startPostgres } from '../../support/servers/postgres';

export type Row = Record<string, unknown>;
export type Options = Omit<SqlBackendOptions<any>, 'pool'> & { pool?: unknown };

/** A PostgreSQL, MariaDB or MySQL server. */
export interface SqlServer extends Server {
  readonly url: string;
  query(sql: string): Promise<Row[]>;
  setClock(offset: number): void;
}

/** A connection from the application's pool. */
export interface UserConnection {
  query(sql: string): Promise<Row[]>;
  /** The number of event listeners on the connection. */
  readonly listeners: number;
  release(): void;
}

/** A pool that belongs to the application, not to nestlock. */
export interface UserPool {
  /** The driver's pool, for the backend's `pool` option. */
  readonly pool: unknown;
  readonly total: number;
  readonly idle: number;
  connect(): Promise<UserConnection>;
  end(): Promise<void>;
}

/** The database-specific functions and SQL statements of these tests. */
export interface Database {
  readonly name: string;
  /** The signal for an orderly shutdown of the server. */
  readonly stopSignal: NodeJS.Signals;
  start(options?: { movableClock?: boolean; conf?: string[] }): Promise<SqlServer>;
  backend(options: Options): LockBackend;
  /** Returns a serializable description from which a child process creates this database's backend. */
  choice(options: Options): BackendChoice;
  readonly updateVersioned: typeof updateVersioned;
  /** Returns the exported DDL as separate statements. */
  ddl(table?: string): string[];
  pool(url: string, size: number): UserPool;
  /** Returns the driver options that set the size of nestlock's own pool. */
  sized(size: number): object;
  /** Sends a statement through the transaction of a lock. */
  through(lock: Lock, sql: string): Promise<Row[]>;
  readonly begin: string;
  /** Returns the transaction's client, which a critical section can keep a reference to. */
  clientOf(lock: Lock): { query(sql: string): Promise<unknown> };
  /** Selects the id of the current connection. */
  readonly connectionIdQuery: string;
  kill(id: unknown): string;
  /** Returns a statement that sleeps on the server. */
  sleep(seconds: number): string;
  /** Selects all client connections except the current one. */
  readonly sessions: string;
  /** Statements to run in order. The last one selects the connections that are in a transaction. */
  readonly transactions: string[];
  /** Selects the connections that wait for a row lock. */
  readonly waiting: string;
  /** Selects the statements that wait for a lock, as `query`. */
  readonly blocked: string;
  /** Selects the connection's settings as `name` and `value`, except those that change by themselves. */
  readonly settings: string;
  /** Selects any transaction, lock or subscription that remains on the current connection. */
  readonly leftovers: string;
  /** Returns statements that set the isolation level of new connections. */
  isolation(level: string): string[];
  /** Statements that turn read-only mode on and off. Privileged users may still write. */
  readonly readOnly: { readonly on: string[]; readonly off: string[] };
  /** Statements that create the user "app" (password "app"), to whom read-only mode applies. */
  readonly newUser: string[];
  /** Statements that create the user "few" (password "few"), who is limited to two connections. */
  readonly limitedUser: string[];
}

const postgres: Database = {
  updateVersioned,
  name: 'PostgreSQL',
  stopSignal: 'SIGINT',
  start: startPostgres,
  backend: postgresBackend as Database['backend'],
  choice: (options) => ['postgres', options as PostgresBackendOptions],
  ddl: (table) => [postgresTable(table)],
  pool(url, size) {
    const pool = new Pool({ connectionString: url, max: size, idleTimeoutMillis: 0 });
    pool.on('error', () => undefined);
    return {
      pool,
      get total() {
        return pool.totalCount;
      },
      get idle() {
        return pool.idleCount;
      },
      async connect() {
        const client = await pool.connect();
        return {
          query: async (sql) => (await client.query<Row>(sql)).rows,
          listeners: client.eventNames().reduce((sum, name) => sum + client.listenerCount(name), 0),
          release: () => client.release(),
        };
      },
      end: () => pool.end(),
    };
  },
  sized: (max) => ({ max }),
  through: async (lock, sql) => (await transactionOf<PoolClient>(lock).query<Row>(sql)).rows,
  begin: 'BEGIN',
  clientOf: transactionOf,
  connectionIdQuery: 'SELECT pg_backend_pid() AS id',
  kill: (id) => `SELECT pg_terminate_backend(${String(id)})`,
  sleep: (seconds) => `SELECT pg_sleep(${seconds})`,
  sessions: activity('true'),
  transactions: [activity('xact_start IS NOT NULL')],
  waiting: activity("wait_event_type = 'Lock' AND query LIKE '%FOR UPDATE%'"),
  blocked: activity("wait_event_type = 'Lock'"),
  settings: 'SELECT name, setting AS value FROM pg_settings',
  leftovers:
    "SELECT locktype AS what FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory' " +
    'UNION ALL SELECT pg_listening_channels() UNION ALL SELECT name FROM pg_prepared_statements ' +
    'UNION ALL SELECT pg_current_xact_id_if_assigned()::text WHERE pg_current_xact_id_if_assigned() IS NOT NULL ' +
    // Detects an open transaction: `now()` is the transaction's start time, which equals the statement's start time in autocommit mode.
    "UNION ALL SELECT 'transaction' WHERE now() <> statement_timestamp()",
  isolation: (level) => [`ALTER SYSTEM SET default_transaction_isolation = '${level}'`, 'SELECT pg_reload_conf()'],
  readOnly: {
    on: ['ALTER SYSTEM SET default_transaction_read_only = on', 'SELECT pg_reload_conf()'],
    off: ['ALTER SYSTEM SET default_transaction_read_only = off', 'SELECT pg_reload_conf()'],
  },
  newUser: ["CREATE USER app SUPERUSER PASSWORD 'app'"],
  limitedUser: [
    "DO $$ BEGIN CREATE USER few PASSWORD 'few' CONNECTION LIMIT 2; EXCEPTION WHEN duplicate_object THEN END $$",
    'GRANT ALL ON SCHEMA public TO few',
  ],
};

function activity(condition: string): string {
  return (
    'SELECT pid AS id, state, query FROM pg_stat_activity ' +
    `WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND (${condition})`
  );
}

/** Session variables that change by themselves, such as the time or the result of the last statement. */
const VOLATILE_VARIABLES =
  /^(timestamp|rand_seed[12]|pseudo_thread_id|last_insert_id|insert_id|identity|error_count|warning_count|in_transaction|(last_)?gtid\w*|statement_id|original_commit_timestamp)$/i;

/** An SQL condition: the connection's current statement has run for more than 20 ms. */
const IS_WAITING = IS_MYSQL
  ? 'ID IN (SELECT PROCESSLIST_ID FROM performance_schema.threads JOIN performance_schema.events_statements_current ' +
    'USING (THREAD_ID) WHERE END_EVENT_ID IS NULL AND TIMER_WAIT > 2e10)'
  : 'TIME_MS > 20';

const mariadb: Database = {
  updateVersioned: updateInMysql,
  name: MYSQL_PRODUCT,
  stopSignal: 'SIGTERM',
  start: startMariaDb,
  backend: mysqlBackend as Database['backend'],
  choice: (options) => ['mysql', options as MysqlBackendOptions],
  ddl: (table) => [mysqlTable(table)],
  pool(url, size) {
    const pool = createPool({ uri: url, connectionLimit: size });
    // mysql2 has no public API for its connection counts.
    const { pool: inner } = pool as MysqlPool & {
      readonly pool: { readonly _allConnections: { length: number }; readonly _freeConnections: { length: number } };
    };
    return {
      pool,
      get total() {
        return inner._allConnections.length;
      },
      get idle() {
        return inner._freeConnections.length;
      },
      async connect() {
        const connection = await pool.getConnection();
        const { connection: emitter } = connection as unknown as { connection: NodeJS.EventEmitter };
        return {
          query: async (sql) => {
            const [rows] = await connection.query(sql);
            return Array.isArray(rows) ? (rows as Row[]) : [];
          },
          listeners: emitter.eventNames().reduce((sum, name) => sum + emitter.listenerCount(name), 0),
          release: () => connection.release(),
        };
      },
      end: () => pool.end(),
    };
  },
  sized: (connectionLimit) => ({ connectionLimit }),
  async through(lock, sql) {
    const [rows] = (await mysqlTransactionOf(lock).query(sql)) as [unknown, unknown];
    return Array.isArray(rows) ? (rows as Row[]) : [];
  },
  begin: 'START TRANSACTION',
  clientOf: mysqlTransactionOf,
  connectionIdQuery: 'SELECT CONNECTION_ID() AS id',
  kill: (id) => `KILL ${String(id)}`,
  sleep: (seconds) => `SELECT SLEEP(${seconds})`,
  sessions:
    'SELECT ID AS id, COMMAND AS state, INFO AS query FROM information_schema.PROCESSLIST ' +
    "WHERE ID <> CONNECTION_ID() AND USER IN ('nestlock', 'app')",
  // Sleeps before the query, because InnoDB refreshes its cached INNODB_TRX table only after 100 ms without a read.
  transactions: ['DO SLEEP(0.12)', 'SELECT trx_mysql_thread_id AS id FROM information_schema.INNODB_TRX'],
  waiting:
    `SELECT ID AS id FROM information_schema.PROCESSLIST WHERE INFO REGEXP 'nestlock.*FOR UPDATE($|;)' ` +
    `AND INFO NOT LIKE 'SELECT * FROM (%' AND ${IS_WAITING}`, // the reads of `once` lock nothing
  blocked: `SELECT INFO AS query FROM information_schema.PROCESSLIST WHERE INFO IS NOT NULL AND ${IS_WAITING}`,
  settings:
    'SELECT VARIABLE_NAME AS name, VARIABLE_VALUE AS value ' +
    `FROM ${IS_MYSQL ? 'performance_schema.session_variables' : 'information_schema.SESSION_VARIABLES'} ` +
    `WHERE VARIABLE_NAME NOT REGEXP '${VOLATILE_VARIABLES.source.replaceAll('\\', '\\\\')}'`,
  leftovers: IS_MYSQL
    ? "SELECT 'transaction' AS what FROM performance_schema.events_transactions_current " +
      "WHERE THREAD_ID = PS_CURRENT_THREAD_ID() AND STATE = 'ACTIVE' AND AUTOCOMMIT = 'NO'"
    : "SELECT 'transaction' AS what FROM DUAL WHERE @@in_transaction = 1",
  isolation: (level) => [`SET GLOBAL TRANSACTION ISOLATION LEVEL ${level}`],
  readOnly: { on: ['SET GLOBAL read_only = 1'], off: ['SET GLOBAL read_only = 0'] },
  newUser: ["CREATE USER app IDENTIFIED BY 'app'", 'GRANT ALL ON test.* TO app'],
  limitedUser: [
    "CREATE USER IF NOT EXISTS few IDENTIFIED BY 'few' WITH MAX_USER_CONNECTIONS 2",
    'GRANT ALL ON test.* TO few',
  ],
};

export const DATABASES: readonly Database[] = [postgres, mariadb];
