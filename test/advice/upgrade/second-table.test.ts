// Follows the message that refuses a second lock table, while an instance of the previous release uses the first.
import type { LockService } from 'nestlock';
import { mysqlTable } from 'nestlock/mysql';
import { postgresTable } from 'nestlock/postgres';
import { DATABASES } from '../../backends/sql/databases';
import { repeatAfterLockTimeout, runScript } from '../../backends/sql/repairs';
import { type Fixture, TEST_TABLES, useDatabase } from '../../backends/sql/support';
import { Command } from '../../cli/command';
import { blockToRun } from '../../docs/pages';
import { errorOf } from '../../nest/support';
import { evaluate, expectExclusion, printed, runsOnce } from '../support';
import { startOld } from './previous-sql';

const LONG = { ttl: '10m', warn: () => {} } as const;
const MOVE = 'sql.md#move-an-existing-table';

/** Starts the previous release on the table `used`, records a run, and returns the refusal of the table `wanted`. */
async function refuse(at: Fixture, used: string, wanted: string): Promise<{ old: LockService; message: string }> {
  const old = await startOld(at, { table: used });
  await runsOnce(old, 'invoice');

  const { code, message } = await errorOf(at.service({ table: wanted }));
  expect(code).toBe('LOCK_CONFIG');
  expect(message).toContain(`The table "${wanted}" was not created`);
  return { old, message };
}

async function expectSameTable(old: LockService, upgraded: LockService): Promise<void> {
  await expectExclusion(old, upgraded);
  expect(await runsOnce(upgraded, 'invoice')).toBe(false);
}

/** Defines the tests of the remedies that all databases share, for pairs of the existing and the refused table. */
function testRemedies(at: () => Fixture, pairs: readonly (readonly [used: string, wanted: string])[]): void {
  describe.each(pairs)('with the table %s, and "table" set to %s', (used, wanted) => {
    it('the printed "table" keeps the locks and records', async () => {
      const { old, message } = await refuse(at(), used, wanted);

      const table = printed(message, /Set "table" to "(.*?)"/);
      await expectSameTable(old, await at().service({ table }, LONG));
    });

    it("the printed DDL creates an unrelated application's own table", async () => {
      const { old, message } = await refuse(at(), used, wanted);

      const code = printed(message, /unrelated application, create yours with (.*)\.$/);
      await runScript(at().server.url, evaluate(code, { postgresTable, mysqlTable }));

      const unrelated = await at().service({ table: wanted }, LONG);
      expect(await runsOnce(unrelated, 'invoice')).toBe(true);
      expect(await runsOnce(old, 'invoice')).toBe(false);
    });

    it("the CLI's printed --table finds the record", async () => {
      await refuse(at(), used, wanted);
      const env = { NESTLOCK_URL: at().server.url };
      const run = (table: string) =>
        new Command(['run', 'invoice', '--table', table, '--once', '1d', '--', 'echo', 'ran'], env).ended;

      const refused = await run(wanted);
      expect(refused).toMatchObject({ code: 2, stdout: '' });
      expect(await run(printed(refused.stderr, /in the CLI, --table "(.*?)"/))).toMatchObject({ code: 0, stdout: '' });
    });
  });
}

describe('PostgreSQL', () => {
  const at = useDatabase(DATABASES[0]!);

  beforeEach(async () => {
    await at().query('DROP SCHEMA IF EXISTS public, nestlock CASCADE');
    await at().query('CREATE SCHEMA public', ...TEST_TABLES);
  });

  testRemedies(at, [
    ['nestlock', 'nestlock.nestlock'],
    ['nestlock.nestlock', 'public.nestlock'],
  ]);

  it('the printed name of a table with capitals keeps the locks and records', async () => {
    const { old, message } = await refuse(at(), 'AppLocks', 'nestlock.AppLocks');

    const table = printed(message, /Set "table" to "(.*?)"/);
    await expectSameTable(old, await at().service({ table }, LONG));
  });

  it('the linked move keeps the locks and records', async () => {
    const { old, message } = await refuse(at(), 'nestlock', 'nestlock.nestlock');
    expect(message).toContain(MOVE);

    await repeatAfterLockTimeout(at().server.url, blockToRun('docs/sql.md', 'move the table').text);
    await expectSameTable(old, await at().service({ table: 'nestlock.nestlock' }, LONG));
  });
});

describe('MySQL', () => {
  const at = useDatabase(DATABASES[1]!);

  beforeEach(async () => {
    await at().query('DROP DATABASE IF EXISTS test_locks', 'DROP TABLE IF EXISTS test.nestlock');
    await at().query('CREATE DATABASE test_locks');
  });

  testRemedies(at, [
    ['nestlock', 'test_locks.nestlock'],
    ['test_locks.nestlock', 'nestlock'],
  ]);

  it('the linked move keeps the records', async () => {
    await at().query('DROP DATABASE test_locks');
    const { old, message } = await refuse(at(), 'nestlock', 'test_locks.nestlock');
    expect(message).toContain(MOVE);
    await old.close();

    const move = blockToRun('docs/sql.md', 'move the table in mysql');
    await runScript(at().server.url, move.text.replaceAll('shop', 'test'));

    const moved = { table: 'test_locks.nestlock' };
    await expectSameTable(await startOld(at(), moved), await at().service(moved, LONG));
  });
});
