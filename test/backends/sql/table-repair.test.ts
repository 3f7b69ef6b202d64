// An error that refuses a table prints a repair. These tests run the printed statements.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockConfigError } from '../../../lib/core/errors';
import { DATABASES } from './databases';
import { refusedTablesOf, repairIn, repeatAfterLockTimeout, runScript } from './repairs';
import { EXCLUSIVE, useDatabase } from './support';

describe.each(DATABASES)('$name', (database) => {
  const at = useDatabase(database);

  /** Returns the error with which nestlock refuses the table, at startup or at the first lock. */
  async function refusalOf(table: string, options: object = {}): Promise<LockConfigError> {
    const locks = at().unopened({ table, ...options });
    const error: unknown = await locks.run('k', () => 'ran').catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockConfigError);
    return error as LockConfigError;
  }

  it.each(refusedTablesOf(database))(
    'the repair for $name yields a working table, and keeps its rows',
    async ({ alteration, table }) => {
      const before = await at().service({ table });
      await before.once('invoice', () => undefined, { remember: '1h' });
      await before.close();
      await runScript(at().server.url, alteration);

      const { message } = await refusalOf(table);
      await repeatAfterLockTimeout(at().server.url, repairIn(message));

      const warn = jest.fn();
      for (const strategy of EXCLUSIVE) {
        const one = await at().service({ table, strategy }, { warn });
        const other = await at().service({ table, strategy }, { warn });
        expect(await one.run('k', () => other.tryRun('k', () => undefined))).toMatchObject({ ran: false });
        expect(await one.run('k', () => other.tryRun('K', () => undefined))).toMatchObject({ ran: true });
        expect(await one.once('invoice', () => undefined, { remember: '1h' })).toMatchObject({ ran: false });
      }
      const locks = await at().service({ table }, { warn });
      expect(await locks.run('k', () => 'ran', { permits: 2 })).toBe('ran');
      expect(warn).not.toHaveBeenCalled();
    },
  );

  it('the repair gives up instead of waiting for an open transaction, so that renewals do not queue behind it', async () => {
    const table = 'in_use';
    const ledger = await at().service({ table, strategy: 'transaction' }, { ttl: '5m' });
    await at().query(`ALTER TABLE ${table} DROP label`);
    const repair = repairIn((await refusalOf(table)).message);

    const report = await ledger.acquire('report');
    const repairing = runScript(at().server.url, repair).catch((error: Error) => error.message);
    const outcome = await Promise.race([repairing, sleep(60_000, 'still waiting', { ref: false })]);
    await report.release();
    expect(outcome).toMatch(/lock (wait )?timeout/i);

    await repeatAfterLockTimeout(at().server.url, repair);
    await at().service({ table });
  });

  it('no repair is printed for a table of the application', async () => {
    await at().query('CREATE TABLE settings (id int PRIMARY KEY, label varchar(9), version int)');
    const { message } = await refusalOf('settings');
    expect(message).toContain('Choose another name with "table"');
    expect(message).not.toContain('ALTER');
  });

  it('the error for a missing table names the call that returns its DDL', async () => {
    const options = { table: 'elsewhere.locks', createTable: false };
    const { message } = await refusalOf(options.table, options);
    const [, product, table] = /(postgres|mysql)Table\('(.+)'\)/.exec(message)!;
    expect(product).toBe(database.choice({})[0]);

    if (product === 'mysql') await at().query('CREATE DATABASE elsewhere');
    await at().query(...database.ddl(table));
    const locks = await at().service(options);
    expect(await locks.run('k', () => 'ran')).toBe('ran');
  });
});
