// The SQL backends read a few undocumented members of pg and mysql2. Locks stay exclusive without them, but some waits become longer.
// These tests show when a new version of a driver has removed one.
import { Pool } from 'pg';
import type { Connection } from '../../../lib/backends/sql/database/database';
import { transactionGrantOf } from '../../../lib/backends/sql/transaction/transaction-of';
import type { Lock } from '../../../lib/core/lock';
import { DATABASES } from './databases';
import { closeLater, useDatabase } from './support';

const connectionOf = (lock: Lock): Connection => transactionGrantOf(lock, 'this test').connection;

describe.each(DATABASES)('the driver of $name', (database) => {
  const on = useDatabase(database);

  it('shows whether a statement is running', async () => {
    const locks = await on().service({ strategy: 'transaction', pool: on().pool(1).pool }, { ttl: '10m' });
    await locks.run('k', async (lock) => {
      await new Promise(setImmediate);
      expect(connectionOf(lock).isBusy).toBe(false);
      const running = database.through(lock, 'SELECT 1');
      expect(connectionOf(lock).isBusy).toBe(true);
      await running;
    });
  });

  it('shows its socket, so that a statement can be interrupted', async () => {
    const locks = await on().service({ strategy: 'transaction', pool: on().pool(1).pool });
    const running = locks.run('k', async (lock) => {
      const statement = database.through(lock, 'SELECT 1');
      connectionOf(lock).break(new Error('interrupted'));
      await statement;
    });
    await expect(running).rejects.toThrow('interrupted');
  });
});

describe('the pool of pg', () => {
  const on = useDatabase(DATABASES[0]!);

  it('passes unknown options on to the connections for leases, but not its timeouts', async () => {
    const pool = new Pool({ connectionString: on().server.url, statement_timeout: 1, futureOption: true } as object);
    closeLater(() => pool.end());
    const { Client } = pool as unknown as { Client: new (options: object) => object };
    const given: object[] = [];
    Object.assign(pool, {
      Client: class extends Client {
        constructor(options: object) {
          super(options);
          if ('application_name' in options) given.push(options);
        }
      },
    });
    await (await on().service({ pool })).run('k', () => undefined);
    expect(given[0]).toHaveProperty('futureOption', true);
    expect(given[0]).not.toHaveProperty('statement_timeout');
  });
});
