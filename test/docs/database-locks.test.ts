import type { Type } from '@nestjs/common';
import { LockConflictError, LockService } from 'nestlock';
import { Pool } from 'pg';
import { DataSource, EntitySchema } from 'typeorm';
import { boot } from '../nest/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { blockWith } from './pages';
import { expectAllToHaveRun, run } from './run';

const example = (text: string) => blockWith('docs/guide/database-locks.md', text);
const AMOUNTS = [1, 2, 4, 8];

let server: PostgresServer;
let pool: Pool;

beforeAll(async () => {
  server = await startPostgres();
  pool = new Pool({ connectionString: server.url });
  await pool.query('CREATE TABLE account (id text PRIMARY KEY, balance int NOT NULL, version int NOT NULL DEFAULT 1)');
});
beforeEach(() => pool.query("TRUNCATE account; INSERT INTO account (id, balance) VALUES ('7', 100)"));
afterAll(async () => {
  await pool.end();
  await server.stop();
});

const balance = async (): Promise<number> => (await pool.query('SELECT balance FROM account')).rows[0].balance;

/** Withdraws all `AMOUNTS`. Keeps the row locked until every call is blocked, so that the calls always overlap. */
async function withdrawAtOnce(withdraw: (amount: number) => Promise<unknown>): Promise<void> {
  const blocker = await pool.connect();
  await blocker.query('BEGIN; SELECT FROM account FOR UPDATE');
  const calls = Promise.all(AMOUNTS.map(withdraw));
  const blocked = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
  try {
    await Promise.race([
      calls,
      until('all calls', async () => (await pool.query(blocked)).rowCount === AMOUNTS.length),
    ]);
  } finally {
    blocker.release(true);
  }
  await calls;
}

it.each([
  ['with', {}, [85]],
  ['without', { ", lock: { mode: 'pessimistic_write' }": '' }, [99, 98, 96, 92]],
])('concurrent withdrawals %s SELECT … FOR UPDATE', async (_, replace, balances) => {
  const columns = { id: { type: String, primary: true }, balance: { type: Number } } as const;
  const Account = new EntitySchema({ name: 'account', columns });
  const dataSource = await new DataSource({ type: 'postgres', url: server.url, entities: [Account] }).initialize();
  try {
    await withdrawAtOnce((amount) =>
      run(example('pessimistic_write'), { replace, context: { dataSource, Account, id: '7', amount } }),
    );
    expect(balances).toContain(await balance());
  } finally {
    await dataSource.destroy();
  }
});

it('the version column lets each withdrawal commit once', async () => {
  const { withdraw } = await run(example('attempt++'));
  await withdrawAtOnce((amount) => withdraw(pool, '7', amount));
  expect(await balance()).toBe(85);
});

it('a withdrawal whose version is always outdated rejects, and writes nothing', async () => {
  const { withdraw } = await run(example('attempt++'));
  const query = async (text: string, values: unknown[]): Promise<unknown> => {
    await pool.query('UPDATE account SET version = version + 1');
    return pool.query(text, values);
  };
  await expect(withdraw({ query }, '7', 1)).rejects.toThrow(LockConflictError);
  expect(await balance()).toBe(100);
});

describe("the strategy 'optimistic' in a named module", () => {
  async function startInstance() {
    const service = await run(example('transactionOf'));
    const { AppModule } = await run(example('src/app.module.ts'), {
      modules: { './account.service.js': service },
      replace: {
        'postgres://user:password@db/app': server.url,
        '{ url, strategy': "{ url, attempts: 99, commandTimeout: '1m', strategy",
        '{ url }': "{ url, commandTimeout: '1m' }",
      },
    });
    const app = await boot(AppModule as Type);
    return { accounts: app.get<any>(service['AccountService']), leases: app.get(LockService) };
  }

  it('lets each withdrawal commit once', async () => {
    const { accounts } = await startInstance();
    await Promise.all(AMOUNTS.map((amount) => accounts.withdraw('7', amount)));
    expect(await balance()).toBe(85);
  });

  it("does not wait for the default module's lease on the same key", async () => {
    const { accounts, leases } = await startInstance();
    await leases.run('account:7', () => accounts.withdraw('7', 1), { ttl: '3m' });
    expect(await balance()).toBe(99);
  });
});

expectAllToHaveRun('database-locks');
