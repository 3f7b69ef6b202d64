// An ORM that recreates the lock table gives its keys the database's collation instead of "C".
import { Client } from 'pg';
import type { Database } from '../../../../lib/backends/sql/database/database';
import { postgresTable } from '../../../../lib/backends/sql/postgres';
import { PostgresNames } from '../../../../lib/backends/sql/postgres/names';
import { PostgresTables } from '../../../../lib/backends/sql/postgres/table';
import type { LockService } from '../../../../lib/core/lock-service';
import { Command } from '../../../cli/command';
import { until } from '../../../support/servers/until';
import { urlWith } from '../configuration/databases';
import { DATABASES, type Options } from '../databases';
import { repairIn, repeatAfterLockTimeout, runScript } from '../repairs';
import { closeLater, transactionOn, useDatabase, waited } from '../support';

const LOG_PLANS = ["session_preload_libraries = 'auto_explain'", 'auto_explain.log_min_duration = 0'];

const at = useDatabase(DATABASES[0]!, { conf: LOG_PLANS });

const recreate = (table: string) => at().query(postgresTable(table).replace('COLLATE "C"', 'COLLATE "en-x-icu"'));

/** Opens a service, and returns it with its warnings. */
async function start(options: Options): Promise<{ locks: LockService; warnings: string[] }> {
  const warnings: string[] = [];
  const locks = await at().service(options, { warn: (message) => warnings.push(message) });
  return { locks, warnings };
}

function listWhileHeld(locks: LockService): Promise<string[]> {
  return locks.run('report', async () => {
    const keys = [];
    for await (const { key } of locks.list()) keys.push(key);
    return keys;
  });
}

it.each(['recreated', 'app.recreated'])('the startup warns about %s, and the printed repair works', async (table) => {
  await recreate(table);
  const emitWarning = jest.spyOn(process, 'emitWarning');
  const { locks, warnings } = await start({ table, options: { max: 1 } });
  expect(warnings).toEqual([expect.stringContaining(`"${table}" lacks the collation "C"`)]);
  expect(await listWhileHeld(locks)).toEqual(['report']);
  expect(emitWarning).not.toHaveBeenCalled();
  emitWarning.mockRestore();

  await repeatAfterLockTimeout(at().server.url, repairIn(warnings[0]!));
  expect(await listWhileHeld(locks)).toEqual(['report']);
  expect((await start({ table })).warnings).toEqual([]);
});

describe('without the repair', () => {
  /** Inserts more rows than one batch has, with names whose order differs between the collations. */
  const fill = (table: string, expiresAt: number) =>
    at().query(`
      INSERT INTO ${table} (key, holder, fence, expires_at, used_at)
      SELECT 'lease:nestlock:' || initial || number, 'holder', 1, ${expiresAt}, 1
      FROM unnest(ARRAY['a', 'B', 'c', '_', '1']) AS initial, generate_series(1, 500) AS number`);

  it('list() returns each lock once', async () => {
    const table = 'listed';
    await recreate(table);
    await fill(table, (Date.now() + 86_400_000) * 1_000);
    const { locks } = await start({ table });

    const keys = await listWhileHeld(locks);
    expect(keys).toHaveLength(2_501);
    expect(new Set(keys).size).toBe(2_501);
  });

  it('once() skips a repeated call', async () => {
    const table = 'recorded';
    await recreate(table);
    const { locks } = await start({ table });

    const work = jest.fn();
    await locks.once('event:é?', work, { remember: '1h' });
    await locks.once('event:é?', work, { remember: '1h' });
    expect(work).toHaveBeenCalledTimes(1);
  });

  it('acquireWithin() holds its lock', async () => {
    const table = 'within';
    await recreate(table);
    const { locks } = await start({ table, strategy: 'transaction' });

    const connection = await at().pool(1).connect();
    await transactionOn(connection, 'BEGIN', async () => {
      await locks.acquireWithin((sql: string) => connection.query(sql), 'account:é?');
      expect(await locks.tryAcquire('account:é?')).toBeNull();
    });
  });

  it('a batch ends after its number of rows in byte order', async () => {
    await recreate('batched');
    await at().query("INSERT INTO batched (key, used_at) VALUES ('a', 1), ('B', 1)");
    const client = new Client(at().server.url);
    await client.connect();
    closeLater(() => client.end());
    const database = { query: (text: string) => client.query(text) } as unknown as Database;
    const tables = new PostgresTables(new PostgresNames(['public', 'batched']), () => false);

    // In the order of the column, the next batch would begin with "B" again, and list() would never end.
    expect(await tables.findNext(database, { from: 'B', to: 'z' }, 1)).toBe('a');
  });

  it('the purge deletes all unused rows, and keeps a held lock', async () => {
    const table = 'purged';
    await recreate(table);
    await fill(table, 1);
    const { locks } = await start({ table });

    const unused = () => at().query(`SELECT key FROM ${table} WHERE used_at = 1`);
    await locks.run('report', async () => {
      await until('the end of the unused rows', async () => (await unused()).length === 0);
      expect((await locks.inspect('report')).holders).toHaveLength(1);
    });
  });

  it('the server spends no time on JIT compilation', async () => {
    const table = 'compiled';
    await recreate(table);
    await fill(table, 1);
    const { locks } = await start({ table });

    await listWhileHeld(locks);
    await Promise.all(['a', 'b', 'c'].map((key) => locks.run(key, () => undefined)));
    const unused = () => at().query(`SELECT key FROM ${table} WHERE used_at = 1`);
    await until('the end of the unused rows', async () => (await unused()).length === 0);

    const lines = at().server.log().split('\n');
    expect(lines).toContainEqual(expect.stringContaining(`Seq Scan on ${table}`));
    expect(lines.filter((line) => line.includes('JIT:'))).toEqual([]);
  });
});

it('the printed repair also restores the other columns that an ORM has changed', async () => {
  const table = 'from_entity';
  await at().query(postgresTable(table).replace(' COLLATE "C"', '').replaceAll(' text', ' varchar(255)'));
  const { locks, warnings } = await start({ table });

  await repeatAfterLockTimeout(at().server.url, repairIn(warnings[0]!));
  expect(await listWhileHeld(locks)).toEqual(['report']);
  expect((await start({ table })).warnings).toEqual([]);
});

it('running instances can still wait for locks after the repair', async () => {
  const options = { table: 'running', options: { max: 1 } }; // one connection, which keeps its prepared statements
  await recreate(options.table);
  const [holder, waiter] = [await start(options), await start(options)];
  const contend = async (key: string): Promise<string> => {
    const lock = await holder.locks.acquire(key);
    const waiting = waiter.locks.run(key, () => 'ran').catch((error: Error) => error.message);
    await waited(key);
    await lock.release();
    return waiting;
  };

  expect(await contend('before')).toBe('ran');
  await repeatAfterLockTimeout(at().server.url, repairIn(waiter.warnings[0]!));
  expect(await contend('after')).toBe('ran');
});

it('the repair of a moved table keeps its view, with the owner and the privileges', async () => {
  await recreate('moved');
  await runScript(
    at().server.url,
    `CREATE SCHEMA nestlock;
    ALTER TABLE moved SET SCHEMA nestlock;
    CREATE VIEW moved AS TABLE nestlock.moved;
    CREATE ROLE "The owner";
    CREATE ROLE guest LOGIN PASSWORD 'guest';
    GRANT ALL ON nestlock.moved TO "The owner";
    ALTER VIEW moved OWNER TO "The owner";
    GRANT SELECT, INSERT, UPDATE, DELETE ON moved TO guest;
    GRANT USAGE, SELECT, UPDATE ON moved_fence TO guest`,
  );
  const view = () => at().query("SELECT relowner, relacl::text FROM pg_class WHERE oid = 'moved'::regclass");
  const before = await view();

  const options = { table: 'moved', url: urlWith(at().server.url, { username: 'guest', password: 'guest' }) };
  const { locks, warnings } = await start(options);
  await repeatAfterLockTimeout(at().server.url, repairIn(warnings[0]!));

  expect(await view()).toEqual(before);
  expect(await listWhileHeld(locks)).toEqual(['report']);
  expect((await start(options)).warnings).toEqual([]);
});

it.each([
  ['list', []],
  ['run', ['job', '--quiet', '--', 'true']],
])('the CLI warns in "%s", and the printed repair works', async (name, args) => {
  const table = `cli_${name}`;
  await recreate(table);
  const cli = () => new Command([name, '--table', table, ...args], { NESTLOCK_URL: at().server.url }).ended;

  const { code, stderr } = await cli();
  expect(code).toBe(0);
  expect(stderr.match(/lacks the collation "C"/g)).toHaveLength(1);

  await repeatAfterLockTimeout(at().server.url, repairIn(stderr));
  expect(await cli()).toMatchObject({ code: 0, stderr: '' });
});
