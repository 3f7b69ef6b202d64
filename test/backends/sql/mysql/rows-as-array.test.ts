import { createPool as createCallbackPool } from 'mysql2';
import { createPool, type PoolOptions } from 'mysql2/promise';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';

const on = useDatabase(DATABASES[1]!);

describe.each<PoolOptions>([{ rowsAsArray: true }, { nestTables: true }, { nestTables: '_' }])(
  'acquireWithin works on a pool of mysql2 with %j',
  (options) => {
    it('and promises', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      const pool = createPool({ uri: on().server.url, ...options });
      closeLater(() => pool.end());
      const connection = await pool.getConnection();
      await connection.beginTransaction();
      expect(await locks.acquireWithin(connection, JSON.stringify(options), { once: '1h' })).toMatchObject({
        done: false,
      });
      await connection.commit();
      connection.release();
    });

    it('and callbacks, unless a function returns its rows: then the message names the option', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      const pool = createCallbackPool({ uri: on().server.url, ...options });
      closeLater(() => pool.promise().end());
      const connection = await pool.promise().getConnection();
      await connection.beginTransaction();
      const callbacks = (connection as unknown as { connection: unknown }).connection;
      expect(await locks.acquireWithin(callbacks, 'k')).toMatchObject({ fencingToken: expect.any(BigInt) });
      const run = async (sql: string): Promise<unknown> => (await connection.query(sql))[0];
      await expect(locks.acquireWithin(run, 'other')).rejects.toThrow(/rowsAsArray.*nestTables/);
      await connection.rollback();
      connection.release();
    });
  },
);
