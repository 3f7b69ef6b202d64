// Follows the manual's steps for the view that nestlock 0.4.4 and earlier may have left in PostgreSQL.
import type { LockService } from 'nestlock';
import { postgresTable } from 'nestlock/postgres';
import { urlWith } from '../backends/sql/configuration/databases';
import { DATABASES, type Options } from '../backends/sql/databases';
import { repeatAfterLockTimeout, runScript } from '../backends/sql/repairs';
import { useDatabase } from '../backends/sql/support';
import { blockToRun } from '../docs/pages';
import { runsOnce } from './support';

const at = useDatabase(DATABASES[0]!);
const drop = blockToRun('docs/sql-repairs.md', 'drop the view').text;

const start = (options: Options): Promise<LockService> => at().service(options, { ttl: '10m' });
const tokenOf = (locks: LockService): Promise<bigint> => locks.run('account', (lock) => lock.fencingToken);
const viewsIn = (): Promise<unknown[]> => at().query("SELECT schemaname FROM pg_views WHERE viewname = 'nestlock'");

/** Creates the table, its view and the second sequence as those releases did, and starts a service that uses the view. */
async function startOnView(strategy: 'lease' | 'transaction', table = 'nestlock'): Promise<LockService> {
  await at().query(
    postgresTable(`nestlock.${table}`),
    `CREATE VIEW public."${table}" AS TABLE nestlock."${table}"`,
    `CREATE SEQUENCE public."${table}_fence"`,
  );
  return start({ strategy, table });
}

async function expectIncreasingTokens(services: readonly LockService[], after = 0n): Promise<bigint> {
  let last = after;
  for (const locks of services) {
    const token = await tokenOf(locks);
    expect(token).toBeGreaterThan(last);
    last = token;
  }
  return last;
}

beforeEach(async () => {
  await at().query('DROP SCHEMA IF EXISTS nestlock, drizzle CASCADE', 'DROP SEQUENCE IF EXISTS public.nestlock_fence');
  await at().query('DROP TABLE IF EXISTS public.nestlock');
  await at().query('CREATE SCHEMA drizzle'); // makes nestlock choose its own schema
});

it('tokens increase through the view and, after the drop, with any spelling of "table"', async () => {
  const strategy = 'transaction';
  const first = await startOnView(strategy);
  await runsOnce(first, 'invoice');
  expect(await viewsIn()).toEqual([{ schemaname: 'public' }]);

  const withSchema = await start({ strategy, table: 'nestlock.nestlock' });
  await tokenOf(withSchema);
  const api = await start({ strategy });
  const last = await expectIncreasingTokens([first, api, first, api]);

  await first.close();
  await repeatAfterLockTimeout(at().server.url, drop);

  await expectIncreasingTokens([withSchema, api, withSchema, api], last);
  expect(await runsOnce(api, 'invoice')).toBe(false);
  expect(await viewsIn()).toEqual([]);
});

it('the statements work for a table whose name has capitals', async () => {
  const strategy = 'transaction';
  const first = await startOnView(strategy, 'AppLocks');
  const api = await start({ strategy, table: 'AppLocks' });
  const last = await expectIncreasingTokens([first, api]);
  await first.close();

  const renamed = drop
    .replace(/\.nestlock(_fence)?/g, '."AppLocks$1"')
    .replace("('nestlock_fence')", "('AppLocks_fence')");
  await repeatAfterLockTimeout(at().server.url, renamed);

  const withSchema = await start({ strategy, table: 'nestlock.AppLocks' });
  await expectIncreasingTokens([withSchema, api, withSchema], last);
});

it('a lease of another database user stays held during the drop', async () => {
  const first = await startOnView('lease');
  await runsOnce(first, 'invoice');
  await first.close();
  await at().query(
    "CREATE ROLE worker LOGIN PASSWORD 'secret'",
    'GRANT SELECT, INSERT, UPDATE, DELETE ON public.nestlock TO worker',
    'GRANT USAGE, SELECT, UPDATE ON public.nestlock_fence TO worker',
  );
  const worker = await start({ url: urlWith(at().server.url, { username: 'worker', password: 'secret' }) });
  const api = await start({});
  const report = await worker.acquire('report');

  await at().query(
    'GRANT USAGE ON SCHEMA nestlock TO worker',
    'GRANT SELECT, INSERT, UPDATE, DELETE ON nestlock.nestlock TO worker',
    'GRANT USAGE, SELECT, UPDATE ON nestlock.nestlock_fence TO worker',
  );
  await repeatAfterLockTimeout(at().server.url, drop);

  expect(await api.tryAcquire('report')).toBeNull();
  await report.release();
  expect(await api.tryRun('report', () => 'ran')).toEqual({ ran: true, result: 'ran' });
  expect(await runsOnce(worker, 'invoice')).toBe(false);
});

it('the drop gives up behind a held transaction lock, instead of blocking all other locks', async () => {
  const first = await startOnView('transaction');
  await tokenOf(first);
  await first.close();
  const api = await start({ strategy: 'transaction' });

  await api.run('report', async () => {
    await expect(runScript(at().server.url, drop)).rejects.toThrow('lock timeout');
  });
});

it('the statements change nothing if the default schema has the table itself', async () => {
  await at().query('DROP SCHEMA drizzle');
  const api = await start({ strategy: 'transaction' });
  await runsOnce(api, 'invoice');

  await expect(runScript(at().server.url, drop)).rejects.toThrow('is not a view');

  expect(await at().query("SELECT 1 FROM pg_class WHERE relname = 'nestlock_fence'")).toHaveLength(1);
  expect(await runsOnce(api, 'invoice')).toBe(false);
});
