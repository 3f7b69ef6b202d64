// Follows the messages about the lock table and its privileges.
import type { Lock } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend, type PostgresBackendOptions, postgresTable, transactionOf } from 'nestlock/postgres';
import { Command } from '../cli/command';
import { blockToRun } from '../docs/pages';
import { errorOf, log } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { evaluate, expectExclusion, open, printed, runsOnce, takeWarning, useServer } from './support';

const postgres = useServer(startPostgres);
const mariadb = useServer(startMariaDb);

const service = (options: Omit<PostgresBackendOptions, 'pool'> = {}) =>
  open(postgresBackend({ url: postgres().url, ...LONG_TIMEOUT_OPTIONS, ...options }));

const urlOf = (user: string): string => Object.assign(new URL(postgres().url), { username: user, password: user }).href;

/** Returns the printed `table` option, with `name` in place of its placeholder. */
function tableIn(message: string, name: string): { table: string } {
  const code = printed(message, /(\{ table: "<\w+>\.\w+" \})/);
  return evaluate(code.replace(/<\w+>/, name));
}

beforeEach(() => postgres().query('DROP SCHEMA IF EXISTS public, nestlock, shop, blog CASCADE; CREATE SCHEMA public'));

it.each(['lease', 'transaction'] as const)(
  'two merged tables exclude both sides, and keep their records and tokens: %s',
  async (strategy) => {
    await postgres().query(postgresTable('nestlock.nestlock') + postgresTable('public.nestlock'));
    const own = await service({ strategy, table: 'nestlock.nestlock' });
    const other = await service({ strategy });
    const warnings = log.warnings.splice(0);
    expect(warnings).toEqual(Array(2).fill(expect.stringContaining('sql.md#merge-two-lock-tables')));
    expect(warnings.join()).not.toContain('DROP');

    await runsOnce(own, 'own');
    await runsOnce(other, 'other');
    await own.once('expired in one', () => undefined, { remember: 1 });
    await runsOnce(other, 'expired in one');
    const token = await other.run('seat', ({ fencingToken }) => fencingToken);
    await Promise.all([own.close(), other.close()]);

    const merge = blockToRun('docs/sql.md', 'merge the tables');
    await postgres().query(merge.text);

    const one = await service({ strategy, table: 'nestlock.nestlock' });
    const another = await service({ strategy, table: 'nestlock.nestlock' });
    expect(log.warnings).toEqual([]);
    expect(await one.run('seat', ({ fencingToken }) => fencingToken)).toBeGreaterThan(token);
    await expectExclusion(one, another);
    for (const key of ['own', 'other', 'expired in one']) expect([key, await runsOnce(one, key)]).toEqual([key, false]);
  },
);

it('an instance without a schema joins the other instances with the printed option', async () => {
  await service({ table: 'blog.locks' });
  const neighbour = await service({ table: 'shop.locks' });
  await postgres().query('DROP SCHEMA public');

  const { message } = await errorOf(service({ table: 'locks' }));
  expect(message).toContain('Name the one that your other instances use');
  expect(() => postgresBackend({ url: postgres().url, ...tableIn(message, '<schema>') })).toThrow('Expected "table"');

  await expectExclusion(await service(tableIn(message, 'shop')), neighbour);
});

it('in MySQL, the printed option shares no table with another application', async () => {
  const url = mariadb().url.replace('/test', '/');
  const { message } = await errorOf(open(mysqlBackend({ url, ...LONG_TIMEOUT_OPTIONS })));
  expect(message).toContain("Name the application's database");

  await mariadb().query('CREATE DATABASE staging');
  const production = await open(mysqlBackend({ url, ...tableIn(message, 'test'), ...LONG_TIMEOUT_OPTIONS }));
  const staging = await open(mysqlBackend({ url, ...tableIn(message, 'staging'), ...LONG_TIMEOUT_OPTIONS }));
  await runsOnce(staging, 'invoices');
  expect(await runsOnce(production, 'invoices')).toBe(true);
  await expectExclusion(production, await open(mysqlBackend({ url: mariadb().url, ...LONG_TIMEOUT_OPTIONS })));
});

it("another name leaves the application's own table as it is", async () => {
  await postgres().query("CREATE TABLE locks AS SELECT 'front door' AS name");
  const { message } = await errorOf(service({ table: 'locks' }));
  expect(message).toContain('Choose another name with "table" only if this is not your lock table');

  await expectExclusion(await service({ table: 'leases' }), await service({ table: 'leases' }));
  expect(await postgres().query('TABLE locks')).toEqual([{ name: 'front door' }]);
});

it.each([true, false])(
  'the printed DDL and the privileges of the manual suffice; createTable: %p',
  async (createTable) => {
    const user = `reader_${String(createTable)}`;
    await postgres().query(`CREATE ROLE ${user} LOGIN PASSWORD '${user}'`);
    const options = { url: urlOf(user), table: 'shop.locks', createTable };
    const { message } = await errorOf(service(options));
    expect(message).toMatch(/grant this user access: see .*sql\.md#create-the-table-in-a-migration/);

    await postgres().query(evaluate(printed(message, /(postgresTable\(.*?\))/), { postgresTable }));
    await postgres().query(`
    GRANT SELECT, INSERT, UPDATE, DELETE ON shop.locks TO ${user};
    GRANT USAGE ON SCHEMA shop TO ${user};
    GRANT USAGE, SELECT, UPDATE ON shop.locks_fence TO ${user}`);
    await expectExclusion(await service(options), await service({ table: 'shop.locks' }));
  },
);

it('the printed privileges and sequence suffice for a table in another schema', async () => {
  const options = { strategy: 'transaction', table: 'shop.locks' } as const;
  const neighbour = await service(options);
  await postgres().query(`
    CREATE ROLE clerk LOGIN PASSWORD 'clerk';
    GRANT USAGE ON SCHEMA shop TO clerk;
    GRANT SELECT, INSERT, UPDATE, DELETE ON shop.locks TO clerk;
    GRANT SELECT ON shop.locks_fence TO clerk`);

  const { message } = await errorOf(service({ ...options, url: urlOf('clerk') }));
  const grant = printed(message, /(GRANT .*) on it/);
  const sequence = printed(message, /the sequence (\S+)\. /);
  await postgres().query(`${grant} ON ${sequence} TO clerk`);

  await expectExclusion(await service({ ...options, url: urlOf('clerk') }), neighbour);
});

describe('a lock outlasts its ttl in a long statement', () => {
  async function expectLongStatementToKeepLock(user: string): Promise<void> {
    const locks = await service({ strategy: 'transaction', url: urlOf(user) });
    expect(log.warnings).toEqual([]);

    const statement = (lock: Lock) => transactionOf(lock).query('SELECT pg_sleep(11)');
    await expect(locks.run('report', statement, { ttl: '10s' })).resolves.toBeDefined();
  }

  it('after "track_activities" is turned on, without further privileges', async () => {
    await postgres().query(`
      CREATE ROLE untracked LOGIN PASSWORD 'untracked';
      GRANT ALL ON SCHEMA public TO untracked;
      ALTER ROLE untracked SET track_activities = off`);
    await service({ strategy: 'transaction', url: urlOf('untracked') });
    const warning = takeWarning();
    expect(warning).not.toContain('GRANT');

    await postgres().query(
      `ALTER ROLE untracked SET ${printed(warning, /"(\w+)" is off: as a superuser, turn it on/)} = on`,
    );
    await expectLongStatementToKeepLock('untracked');
  });

  it('after the printed GRANT, with SET ROLE', async () => {
    await postgres().query(`
      CREATE ROLE owner;
      GRANT ALL ON SCHEMA public TO owner;
      CREATE ROLE guest LOGIN PASSWORD 'guest' IN ROLE owner;
      ALTER ROLE guest SET role = owner`);
    await service({ strategy: 'transaction', url: urlOf('guest') });

    const grant = printed(takeWarning(), /(GRANT .*) to that role/).replace(' and', ',');
    await postgres().query(`${grant} TO owner`);
    await expectLongStatementToKeepLock('guest');
  });
});

it("the CLI's printed command deletes the record in the store of --url, and no other", async () => {
  const neighbour = await open(mysqlBackend({ url: mariadb().url, table: 'locks', ...LONG_TIMEOUT_OPTIONS }));
  await runsOnce(neighbour, 'seed');
  const locks = await service({ table: 'locks' });
  await runsOnce(locks, 'seed');

  const env = { NESTLOCK_URL: mariadb().url };
  const url = ['--url', postgres().url];
  const { stderr } = await new Command(['run', 'seed', ...url, '--table', 'locks', '--once', '1d', '--', 'true'], env)
    .ended;
  const words = printed(stderr, /with the same --url: nestlock (.*)/)
    .replaceAll('"', '')
    .split(' ');
  await new Command([...words, ...url], env).ended;

  expect(await runsOnce(locks, 'seed')).toBe(true);
  expect(await runsOnce(neighbour, 'seed')).toBe(false);
});
