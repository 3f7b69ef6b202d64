import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import type { LockBackend } from 'nestlock';
import * as mysql from 'nestlock/mysql';
import * as postgres from 'nestlock/postgres';
import { startMariaDb } from '../../../support/servers/mariadb';
import { startPostgres } from '../../../support/servers/postgres';

/** A database server that a test has started. */
export interface Started {
  readonly url: string;
  query(sql: string): Promise<object[]>;
  stop(): Promise<void>;
}

/** The differences between the databases in these tests. */
export interface DatabaseKind {
  /** The name that error messages use. */
  readonly name: string;
  readonly start: () => Promise<Started>;
  readonly backend: (target: never) => LockBackend;
  readonly ddl: (table?: string) => string;
  readonly transactionOf: typeof postgres.transactionOf;
  readonly managerOf: typeof postgres.managerOf;
  readonly updateVersioned: (client: unknown, update: postgres.VersionedUpdate) => Promise<void>;
  readonly pool: (url: string) => { query(sql: string): Promise<unknown>; end(): Promise<void> };
  /** The error messages for a wrong password, a missing database, and a missing privilege to create the table. */
  readonly says: { readonly password: RegExp; readonly database: RegExp; readonly rights: RegExp };
  /** Statements that create the user "guest" (password "guest"), who can connect but cannot create tables. */
  readonly guest: readonly string[];
  /** Statements that grant and revoke the guest's privilege to create the table "granted_later". */
  readonly grant: string;
  readonly revoke: string;
  /** Creates a table with the right column names, but one wrong column type. */
  readonly otherType: string;
}

export const POSTGRES: DatabaseKind = {
  name: 'PostgreSQL',
  start: startPostgres,
  backend: postgres.postgresBackend,
  ddl: postgres.postgresTable,
  transactionOf: postgres.transactionOf,
  managerOf: postgres.managerOf,
  updateVersioned: postgres.updateVersioned,
  pool: (url) => new Pool({ connectionString: url }),
  says: {
    password: /password authentication failed/,
    database: /"nowhere" does not exist/,
    rights: /permission denied/,
  },
  guest: [`CREATE ROLE guest LOGIN PASSWORD 'guest'`, 'REVOKE CREATE ON SCHEMA public FROM public'],
  grant: 'GRANT CREATE ON SCHEMA public TO guest',
  revoke: 'REVOKE CREATE ON SCHEMA public FROM guest',
  otherType:
    'CREATE TABLE wrong (key text PRIMARY KEY, holder int, shared jsonb, expires_at bigint, fence bigint, version bigint, ' +
    'awaited boolean, label text, used_at bigint)',
};

export const MARIADB: DatabaseKind = {
  name: 'MySQL',
  start: startMariaDb,
  backend: mysql.mysqlBackend,
  ddl: mysql.mysqlTable,
  transactionOf: mysql.transactionOf,
  managerOf: mysql.managerOf,
  updateVersioned: mysql.updateVersioned,
  pool: (url) => createPool(url),
  says: { password: /Access denied/, database: /Unknown database|Access denied/, rights: /denied/ },
  guest: [`CREATE USER guest@'%' IDENTIFIED BY 'guest'`, `GRANT SELECT ON test.* TO guest@'%'`],
  grant: `GRANT CREATE, INSERT, UPDATE, DELETE ON test.granted_later TO guest@'%'`,
  revoke: `REVOKE CREATE, INSERT, UPDATE, DELETE ON test.granted_later FROM guest@'%'`,
  otherType:
    'CREATE TABLE wrong (`key` varchar(255) PRIMARY KEY, holder int, shared json, expires_at bigint, fence bigint, ' +
    'version bigint, label text, used_at bigint)',
};

/** Returns the URL with the given parts replaced. */
export function urlWith(
  url: string,
  parts: Partial<Record<'username' | 'password' | 'pathname' | 'port', string>>,
): string {
  return Object.assign(new URL(url), parts).href;
}
