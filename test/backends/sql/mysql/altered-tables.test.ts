import type { Lock } from '../../../../lib/core/lock';
import { untilRenewed } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { repairIn, repeatAfterLockTimeout } from '../repairs';
import { EXCLUSIVE, transactionOn, useDatabase } from '../support';
import { type Alteration, ALTERATIONS, alteredTable } from './altered-tables';

const database = DATABASES[1]!;
const at = useDatabase(database);
const TABLES = Object.keys(ALTERATIONS).map((name, i) => ({ name: name as Alteration, table: `altered${i}` }));

const tokenOf = (lock: Lock): bigint => lock.fencingToken;

it('a running instance keeps working after the repair of a table that was converted to a case-insensitive collation', async () => {
  const table = 'converted';
  const running = await at().service({ table, options: database.sized(1) }); // keeps its prepared statements
  await at().query(`ALTER TABLE ${table} CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci`);
  expect(await running.run('k', () => 'ran')).toBe('ran');

  const starting = at().service({ table });
  const message = await starting.then(String, (error: Error) => error.message);
  await repeatAfterLockTimeout(at().server.url, repairIn(message));
  expect(await running.run('k', () => 'ran')).toBe('ran');
});

describe.each(TABLES)(`${database.name}, a table $name`, ({ name, table }) => {
  beforeAll(() => at().query(...alteredTable(table, name)));

  it('renews exclusive and shared leases', async () => {
    const locks = await at().service({ table }, { ttl: '6s' });
    const held = [await locks.acquire('writer'), await locks.acquire('reader', { permits: 3 })];
    await Promise.all(held.map(untilRenewed));

    for (const lock of held) await lock.release();
    expect(await locks.tryRun(['reader', 'writer'], () => 'free')).toMatchObject({ ran: true });
  });

  it('grants no more permits than the limit', async () => {
    const [one, other] = [await at().service({ table }), await at().service({ table })];
    const held = await Promise.all([one, other, one].map((locks) => locks.acquire('export', { permits: 3 })));
    expect(await other.tryAcquire('export', { permits: 3 })).toBeNull();
    for (const lock of held) await lock.release();
  });

  it.each(EXCLUSIVE)('%s: tokens increase, also after the row was deleted', async (strategy) => {
    const locks = await at().service({ table, strategy });
    const first = await locks.run('account', tokenOf);
    const second = await locks.run('account', tokenOf);
    await at().query(`DELETE FROM ${table}`);
    const third = await locks.run('account', tokenOf);

    expect(second).toBeGreaterThan(first);
    expect(third).toBeGreaterThan(second);
  });

  it('reads the token of a transaction lock without a compound statement', async () => {
    // MariaDB uses the statements of MySQL only behind a proxy that rejects compound statements.
    const rewrite = (request: Buffer): Buffer =>
      Buffer.from(request.toString('latin1').replace('BEGIN NOT ATOMIC', 'BEGIN NOT ALLOWD'), 'latin1');
    const { url } = await at().proxy({ rewrite });
    const locks = await at().service({ url, table, strategy: 'transaction' });

    const token = await locks.run('proxied', tokenOf);
    const [row] = await at().query(`SELECT CAST(fence AS CHAR) AS fence FROM ${table} WHERE \`key\` LIKE '%proxied'`);
    expect(row).toEqual({ fence: String(token) });
  });

  it('optimistic: a critical section for a new key runs once', async () => {
    const locks = await at().service({ table, strategy: 'optimistic' });
    const section = jest.fn((lock: Lock) => at().write(lock, 'once'));
    await locks.run('new', section);
    expect(section).toHaveBeenCalledTimes(1);
  });

  it('acquireWithin locks a new key at its first attempt, and records its work', async () => {
    const locks = await at().service({ table, strategy: 'transaction' });
    const statements: string[] = [];
    const pay = async (): Promise<boolean | undefined> => {
      const connection = await at().pool(1).connect();
      const run = (sql: string) => {
        statements.push(sql);
        return connection.query(sql);
      };
      const { done } = await transactionOn(connection, database.begin, () =>
        locks.acquireWithin(run, 'payment', { once: '1h' }),
      );
      return done;
    };

    expect(await pay()).toBe(false);
    expect(statements.filter((sql) => / AS id, .+ FOR UPDATE/.test(sql))).toHaveLength(1);
    expect(await pay()).toBe(true);
  });

  it('runs a burst of once() calls, which forms batches, once', async () => {
    const locks = await at().service({ table, options: database.sized(2), commandTimeout: '2m' }, { ttl: '5m' });
    const work = jest.fn();
    const burst = () =>
      Promise.all(Array.from({ length: 200 }, (_, i) => locks.once(`event:${i}`, work, { remember: '1h' })));

    await burst();
    await burst();
    expect(work).toHaveBeenCalledTimes(200);
  });
});
