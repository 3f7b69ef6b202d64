// Follows the advice of sql.md and transactions.md that applies only to MySQL and MariaDB.
import { LockConflictError, LockService } from 'nestlock';
import { mysqlBackend, type MysqlBackendOptions } from 'nestlock/mysql';
import { closeLater, gate } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { until } from '../support/servers/until';
import { useServer } from '../advice/support';
import { openAccounts } from './accounts';

const server = useServer(startMariaDb);

function service(options: MysqlBackendOptions): LockService {
  const backend = mysqlBackend({ commandTimeout: '1m', ...options });
  return closeLater(new LockService({ backend, waitTimeout: '3m' }));
}

it.each([
  { production: 'shop_locks.nestlock', staging: 'shop_staging_locks.nestlock', ran: true },
  { production: 'nestlock.nestlock', staging: 'nestlock.nestlock', ran: false },
])('with $production beside $staging, production runs work that staging has done: $ran', async (row) => {
  async function shipIn(database: string, table: string): Promise<boolean> {
    await server().query(`CREATE DATABASE IF NOT EXISTS ${database}`);
    const url = new URL(server().url);
    url.pathname = database;

    const { ran } = await service({ url: url.href, table }).once('ship:7', () => undefined, { remember: '1d' });
    return ran;
  }

  await shipIn('shop_staging', row.staging);

  expect(await shipIn('shop', row.production)).toBe(row.ran);
});

describe('two orders that each lock their order and the same product', () => {
  const WAITERS = "SHOW GLOBAL STATUS WHERE variable_name = 'Innodb_row_lock_current_waits' AND value > 0";
  const inTwoCalls = (id: number) => [[`order:${id}`], ['product:1']];
  const inOneCall = (id: number) => [[`order:${id}`, 'product:1']];

  /** Resolves if the second order succeeds after its wait for the first. */
  async function orderTwice(isolation: 'REPEATABLE READ' | 'READ COMMITTED', callsOf: (id: number) => string[][]) {
    const source = await openAccounts('mysql', server().url);
    closeLater({ close: () => source.destroy() });
    const locks = service({ url: server().url, strategy: 'transaction' });

    const order = (id: number, work?: () => Promise<unknown>) =>
      source.transaction(isolation, async (tx) => {
        for (const keys of callsOf(id)) await locks.acquireWithin(tx, keys);
        await work?.();
      });

    const isHeld = gate();
    const first = order(1, () => {
      isHeld.open();
      return until('a waiting order', async () => (await server().query(WAITERS)).length > 0);
    });
    await isHeld.passed;
    await Promise.all([first, order(2)]);
  }

  it('conflict under REPEATABLE READ with two calls', async () => {
    await expect(orderTwice('REPEATABLE READ', inTwoCalls)).rejects.toThrow(LockConflictError);
  });

  it('succeed with one call', async () => {
    await expect(orderTwice('REPEATABLE READ', inOneCall)).resolves.toBeUndefined();
  });

  it('succeed under READ COMMITTED', async () => {
    await expect(orderTwice('READ COMMITTED', inTwoCalls)).resolves.toBeUndefined();
  });
});
