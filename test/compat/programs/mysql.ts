// Compatibility checks for the MySQL backend, with mysql2 pools that are configured as in typical applications.
import { randomBytes } from 'node:crypto';
import { createPool as createCallbackPool, type PoolConnection as CallbackConnection } from 'mysql2';
import {
  createConnection,
  createPool,
  type PoolConnection,
  type PoolOptions,
  type RowDataPacket,
} from 'mysql2/promise';
import { mysqlBackend, mysqlTable, transactionOf, updateVersioned, type MysqlBackendOptions } from 'nestlock/mysql';
import { lockWith, LONG_TIMEOUT, type Questions } from '../program';

/** The connect timeout of the application's MySQL connections, in ms. The default of mysql2 is 10 s. */
const connectTimeout = 60_000;

async function newDatabase(...statements: readonly string[]): Promise<string> {
  const url = new URL(process.env['MYSQL_URL']!);
  url.pathname = `app_${randomBytes(6).toString('hex')}`;
  const admin = await createConnection({ uri: process.env['MYSQL_URL']!, connectTimeout });
  for (const sql of [`CREATE DATABASE ${url.pathname.slice(1)}`, `USE ${url.pathname.slice(1)}`, ...statements]) {
    await admin.query(sql);
  }
  await admin.end();
  return url.href;
}

const STRATEGIES = ['lease', 'transaction', 'optimistic'] as const;

/** Acquires a lock with each strategy, through a pool with these options. */
async function withPool(options: PoolOptions): Promise<unknown> {
  const pool = createPool({ uri: await newDatabase(), connectTimeout, ...options });
  return Promise.all(STRATEGIES.map((strategy) => lockWith(mysqlBackend({ ...LONG_TIMEOUT, pool, strategy }))));
}

async function write(options: MysqlBackendOptions): Promise<unknown> {
  const backend = mysqlBackend({ ...LONG_TIMEOUT, strategy: 'transaction', ...options });
  return lockWith(backend, async (lock) => {
    const connection = transactionOf<PoolConnection>(lock);
    await updateVersioned(connection, { table: 'account', id: 1, version: 1, set: { balance: 7 } });
    const [rows] = await connection.query<RowDataPacket[]>('SELECT * FROM account');
    return rows;
  });
}

const ACCOUNT = [
  'CREATE TABLE account (id int PRIMARY KEY, version int, balance int)',
  'INSERT INTO account VALUES (1, 1, 0)',
];

export const questions: Questions = {
  'a pool with promises': () => withPool({}),
  'a pool with other types of values': () =>
    withPool({ dateStrings: true, supportBigNumbers: true, bigNumberStrings: true, decimalNumbers: true }),
  'a pool with rows as arrays': () => withPool({ rowsAsArray: true }),
  'a pool with namedPlaceholders': () => withPool({ namedPlaceholders: true }),
  'a pool of one connection for leases': async () => {
    const pool = createPool({ uri: await newDatabase(), connectTimeout, connectionLimit: 1 });
    return lockWith(mysqlBackend({ ...LONG_TIMEOUT, pool }));
  },
  'what the work writes, with a URL': async () => write({ url: await newDatabase(...ACCOUNT) }),
  'what the work writes, with a pool': async () =>
    write({ pool: createPool({ uri: await newDatabase(...ACCOUNT), connectTimeout }) }),
  'what the work writes, with a pool with callbacks': async () => {
    const pool = createCallbackPool({ uri: await newDatabase(...ACCOUNT), connectTimeout });
    return lockWith(mysqlBackend({ ...LONG_TIMEOUT, pool, strategy: 'transaction' }), (lock) => {
      const connection = transactionOf<CallbackConnection>(lock);
      return new Promise((resolve, reject) => {
        connection.query('SELECT * FROM account', (error, rows) => (error ? reject(error) : resolve(rows)));
      });
    });
  },
  'the table of a migration': async () => {
    const url = await newDatabase(mysqlTable(), mysqlTable('own_locks'));
    const tables = [undefined, 'own_locks'].map((table) => ({ url, createTable: false, ...(table && { table }) }));
    return Promise.all(tables.map((options) => lockWith(mysqlBackend({ ...LONG_TIMEOUT, ...options }))));
  },
};
