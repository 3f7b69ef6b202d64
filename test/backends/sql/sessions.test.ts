import { setTimeout as sleep } from 'node:timers/promises';
import { mysqlBackend } from '../../../lib/backends/sql/mysql';
import { LockService } from '../../../lib/core/lock-service';
import { MYSQL_PRODUCT, startMariaDb } from '../../support/servers/mariadb';
import { DATABASES } from './databases';
import { useDatabase } from './support';

/** Statements with which a critical section leaves session state on the lock's connection, for each database. */
const LEFTOVERS: Readonly<Record<string, readonly string[]>> = {
  PostgreSQL: [
    'SET search_path TO other',
    'SET ROLE guest',
    "SET default_transaction_isolation = 'serializable'",
    'SET default_transaction_read_only = on',
    "SET lock_timeout = '1ms'",
    "SET TIME ZONE 'Pacific/Kiritimati'",
    "SET client_encoding = 'LATIN1'",
    'SET standard_conforming_strings = off',
  ],
  [MYSQL_PRODUCT]: [
    'USE other',
    '/**/ SET autocommit = 1', // without the SQL comment, the critical section's client rejects this statement
    "SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH'",
    'SET SESSION TRANSACTION READ ONLY',
    'SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE',
    "SET time_zone = '+13:00'",
    'SET timestamp = 1',
    'SET NAMES latin1',
    'SET innodb_lock_wait_timeout = 1',
  ],
};

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const statements = LEFTOVERS[database.name]!;

  beforeAll(async () => {
    const isPostgres = database.name === 'PostgreSQL';
    await on().query(isPostgres ? 'CREATE SCHEMA other' : 'CREATE DATABASE other', ...database.ddl('other.nestlock'));
    if (isPostgres) await on().query('CREATE ROLE guest');
  });

  it.each(statements)('what a section leaves on its session does not affect the next lock: %s', async (statement) => {
    const strategy = 'transaction';
    const [locks, others] = [await on().service({ strategy }), await on().service({ strategy })];
    let last = 0n;
    for (let i = 0; i < 3; i++) {
      const running = locks.run('k', async (lock) => {
        expect(await others.tryAcquire('k')).toBeNull();
        expect(lock.fencingToken).toBeGreaterThan(last);
        last = lock.fencingToken;
        await database.through(lock, statement);
      });
      await running.catch((error: Error) => {
        const mayEndTransaction = statement.includes('autocommit') && error.name === 'LockTransactionError';
        if (!mayEndTransaction) throw error;
      });
      const next = await others.acquire('k');
      expect(next.fencingToken).toBeGreaterThan(last);
      last = next.fencingToken;
      await next.release();
      if (i === 1) await sleep(200); // until the connection is back in the pool
    }
    expect(await on().query('SELECT * FROM other.nestlock')).toEqual([]);
  });

  it('the schema of the table is created if it is missing', async () => {
    const [one, other] = [await on().service({ table: 'fresh.locks' }), await on().service({ table: 'fresh.locks' })];
    const lock = await one.acquire('k');
    expect(await other.tryAcquire('k')).toBeNull();
    await lock.release();
    const rows = await on().query('SELECT * FROM fresh.locks');
    expect(rows.filter(({ key }) => key !== 'purge:')).toHaveLength(1);
  });
});

test('MariaDB without free prepared statements: leases are still acquired and released', async () => {
  const server = await startMariaDb();
  const service = new LockService({
    backend: mysqlBackend({ url: server.url, strategy: 'lease', commandTimeout: '20s' }),
  });
  try {
    await server.query('SET GLOBAL max_prepared_stmt_count = 0');
    await service.run('k', () => undefined);
    await (await service.acquire('k')).release();
    expect(await server.query("SHOW GLOBAL STATUS LIKE 'Com_stmt_execute'")).toMatchObject([{ Value: '0' }]);
  } finally {
    await service.close();
    await server.stop();
  }
});
