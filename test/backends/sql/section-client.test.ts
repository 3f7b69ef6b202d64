import type { Connection } from 'mysql2';
import type { PoolConnection } from 'mysql2/promise';
import { type PoolClient, Query } from 'pg';
import { transactionOf as mysqlTransactionOf } from '../../../lib/backends/sql/mysql';
import { transactionOf } from '../../../lib/backends/sql/postgres';
import type { Lock } from '../../../lib/core/lock';
import { IS_MYSQL } from '../../support/servers/mariadb';
import { DATABASES } from './databases';
import { TRANSACTIONAL, useDatabase } from './support';

const REFUSED = { code: 'LOCK_CONFIG', message: expect.stringMatching(/would end the transaction of the lock/) };

describe.each(DATABASES)('the client of a section in $name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';

  const ends = [
    'COMMIT',
    ' rollback;',
    'COMMIT AND CHAIN',
    'COMMIT; SELECT 1',
    'ROLLBACK WORK',
    'commit /* from: here */',
  ];
  const more = isPostgres
    ? ['END', 'ABORT', "PREPARE TRANSACTION 'x'"]
    : [
        'SET autocommit = 1',
        'SET @@session.autocommit=ON',
        'TRUNCATE writes',
        'LOCK TABLES writes READ',
        'CREATE TABLE made_inside (n int)',
      ];

  it.each(TRANSACTIONAL)('refuses statements that would end the transaction, which goes on (%s)', async (strategy) => {
    const locks = await on().service({ strategy });
    await locks.run('k', async (lock) => {
      await on().write(lock, 'before');
      for (const sql of [...ends, ...more]) await expect(database.through(lock, sql)).rejects.toMatchObject(REFUSED);
      await on().write(lock, 'after');
      expect(await on().written()).toEqual([]);
    });
    expect(await on().written()).toEqual(['after', 'before']);
  });

  it.each(TRANSACTIONAL)('turns a transaction that the section begins into a savepoint (%s)', async (strategy) => {
    const locks = await on().service({ strategy });
    const work = async (lock: Lock): Promise<void> => {
      for (const begin of ['BEGIN', 'start transaction;']) {
        for (const end of ['ROLLBACK', 'COMMIT']) {
          await database.through(lock, begin);
          await on().write(lock, `${begin} ${end}`);
          await database.through(lock, end);
        }
      }
      expect(await on().written()).toEqual([]);
    };
    const failing = locks.run('k', async (lock) => {
      await work(lock);
      throw new Error('mine');
    });
    await expect(failing).rejects.toThrow('mine');
    expect(await on().written()).toEqual([]);
    await locks.run('k', work);
    expect(await on().written()).toEqual(['BEGIN COMMIT', 'start transaction; COMMIT']);
  });

  it('refuses a second transaction at the same time, and one with options', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    await locks.run('k', async (lock) => {
      await expect(database.through(lock, 'START TRANSACTION READ ONLY')).rejects.toThrow(/without options/);
      await database.through(lock, 'BEGIN');
      await expect(database.through(lock, 'BEGIN')).rejects.toThrow(/one transaction at a time/);
      await database.through(lock, 'COMMIT');
    });
  });

  it('sends all other statements unchanged', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    await locks.run('k', async (lock) => {
      await database.through(lock, 'SAVEPOINT mine');
      await on().write(lock, 'undone');
      await database.through(lock, 'ROLLBACK TO mine');
      await database.through(lock, 'rollback work to savepoint mine');
      if (isPostgres) await database.through(lock, 'CREATE TABLE made_inside (n int); DROP TABLE made_inside');
      else {
        if (IS_MYSQL) await on().write(lock, 'block');
        else await database.through(lock, "BEGIN NOT ATOMIC INSERT INTO writes VALUES ('block'); END");
        await database.through(lock, 'CREATE TEMPORARY TABLE made_inside (n int)');
        await database.through(lock, 'DROP TEMPORARY TABLE made_inside');
      }
      await on().write(lock, 'COMMIT');
    });
    expect(await on().written()).toEqual(isPostgres ? ['COMMIT'] : ['block', 'COMMIT']);
  });

  it('refuses statements after the end of its section', async () => {
    const locks = await on().service({ strategy: 'transaction', options: database.sized(2), maxConnections: 1 });
    const client = await locks.run('k', (lock) => database.clientOf(lock));
    await locks.run('other', async () => {
      await expect(client.query("INSERT INTO writes VALUES ('late')")).rejects.toThrow(
        /its critical section and the transaction of the lock have ended/,
      );
    });
    expect(await on().written()).toEqual([]);
  });

  it('cannot be released by the section', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    await locks.run('k', async (lock) => {
      (database.clientOf(lock) as unknown as PoolClient).release();
      await on().write(lock, 'after');
      await locks.run('other', (other) => on().write(other, 'other'));
    });
    expect(await on().written()).toEqual(['after', 'other']);
  });
});

describe('the client of a section', () => {
  describe('pg', () => {
    const on = useDatabase(DATABASES[0]!);

    it('accepts query objects, callbacks and instances of Query', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      await locks.run('k', async (lock) => {
        const client = transactionOf<PoolClient>(lock);
        expect(client).toBe(transactionOf(lock));
        await expect(client.query({ text: 'COMMIT' })).rejects.toMatchObject(REFUSED);
        const error = await new Promise((resolve) => client.query('COMMIT', resolve));
        expect(error).toMatchObject(REFUSED);
        await client.query({ text: 'BEGIN' });
        await client.query({ text: 'INSERT INTO writes VALUES ($1)', values: ['undone'], name: 'insert' });
        await client.query({ text: 'ROLLBACK' });
        const rows: unknown[] = [];
        const query = client.query(new Query('SELECT 1 AS one'));
        query.on('row', (row) => rows.push(row));
        await new Promise<void>((resolve) => query.on('end', () => resolve()));
        expect(rows).toEqual([{ one: 1 }]);
      });
      expect(await on().written()).toEqual([]);
    });
  });

  describe('mysql2', () => {
    const on = useDatabase(DATABASES[1]!);

    it('accepts promises and callbacks, prepared statements, beginTransaction(), commit() and rollback()', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      await locks.run('k', async (lock) => {
        const promises = mysqlTransactionOf<PoolConnection>(lock);
        const callbacks = promises.connection as unknown as Connection;
        for (const end of ['commit', 'rollback'] as const) {
          await expect(promises[end]()).rejects.toMatchObject(REFUSED);
          expect(await new Promise((resolve) => callbacks[end](resolve))).toMatchObject(REFUSED);
          await promises.beginTransaction();
          await promises.execute('INSERT INTO writes VALUES (?)', [end]);
          await promises[end]();
        }
        await expect(promises.execute('COMMIT')).rejects.toMatchObject(REFUSED);
        await expect(promises.prepare('COMMIT')).rejects.toMatchObject(REFUSED);
        expect(() => callbacks.query({ sql: 'COMMIT' })).toThrow(/would end/);
        const rows: unknown[] = [];
        for await (const row of callbacks.query('SELECT 1 AS one').stream()) rows.push(row);
        expect(rows).toEqual([{ one: 1 }]);
      });
      expect(await on().written()).toEqual(['commit']);
    });
  });
});
