// An ORM that recreates the lock table gives its keys the database's collation instead of "C".
import { postgresTable } from '../../../../lib/backends/sql/postgres';
import type { LockService } from '../../../../lib/core/lock-service';
import { Command } from '../../../cli/command';
import { urlWith } from '../configuration/databases';
import { DATABASES, type Options } from '../databases';
import { repairIn, runScript } from '../repairs';
import { useDatabase, waited } from '../support';

const at = useDatabase(DATABASES[0]!);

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
  expect(await listWhileHeld(locks)).toEqual([]);
  expect(emitWarning).not.toHaveBeenCalled();
  emitWarning.mockRestore();

  await runScript(at().server.url, repairIn(warnings[0]!));
  expect(await listWhileHeld(locks)).toEqual(['report']);
  expect((await start({ table })).warnings).toEqual([]);
});

it('the printed repair also restores the other columns that an ORM has changed', async () => {
  const table = 'from_entity';
  await at().query(postgresTable(table).replace(' COLLATE "C"', '').replaceAll(' text', ' varchar(255)'));
  const { locks, warnings } = await start({ table });

  await runScript(at().server.url, repairIn(warnings[0]!));
  expect(await listWhileHeld(locks)).toEqual(['report']);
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
  await runScript(at().server.url, repairIn(waiter.warnings[0]!));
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
  await runScript(at().server.url, repairIn(warnings[0]!));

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

  await runScript(at().server.url, repairIn(stderr));
  expect(await cli()).toMatchObject({ code: 0, stderr: '' });
});
