// A changed `table` must not create a second lock table. test/advice/upgrade/ follows the remedies of the error.
import { DATABASES } from './databases';
import { type Fixture, TEST_TABLES, useDatabase } from './support';

/** Returns the schemas that have a table named "nestlock". */
async function schemasOf(at: Fixture): Promise<unknown[]> {
  const rows = await at.query(
    "SELECT table_schema AS name FROM information_schema.tables WHERE table_name = 'nestlock'",
  );
  return rows.map(({ name }) => name);
}

async function expectRefusal(at: Fixture, first: string, second: string): Promise<void> {
  await at.service({ table: first });
  const before = await schemasOf(at);

  const refusal = { code: 'LOCK_CONFIG', message: expect.stringContaining(`the lock table "${first}" exists`) };
  await expect(at.service({ table: second })).rejects.toMatchObject(refusal);
  await expect(at.service({ table: second, createTable: false })).rejects.toMatchObject(refusal);
  await expect(at.unopened({ table: second }).acquire('k')).rejects.toMatchObject(refusal);
  expect(await schemasOf(at)).toEqual(before);
}

async function expectSeparateLocks(at: Fixture, first: string, second: string): Promise<void> {
  const one = await at.service({ table: first });
  const other = await at.service({ table: second });
  const inner = await one.run('k', () => other.tryRun('k', () => undefined));
  expect(inner).toMatchObject({ ran: true });
}

describe('PostgreSQL', () => {
  const at = useDatabase(DATABASES[0]!);

  beforeEach(async () => {
    await at().query('DROP SCHEMA IF EXISTS public, nestlock, tenant CASCADE');
    await at().query('CREATE SCHEMA public', ...TEST_TABLES);
  });

  it.each([
    ['public.nestlock', 'nestlock.nestlock'],
    ['nestlock.nestlock', 'public.nestlock'],
  ])('beside %s, %s is not created', (first, second) => expectRefusal(at(), first, second));

  it.each([
    ['nestlock', 'tenant.nestlock'],
    ['nestlock.nestlock', 'tenant.nestlock'],
    ['tenant.nestlock', 'nestlock.nestlock'],
    ['nestlock', 'nestlock.locks'],
    ['nestlock.nestlock', 'public.locks'],
  ])('beside %s, %s is created', (first, second) => expectSeparateLocks(at(), first, second));

  it("beside an application's own table of that name, the lock table is created", async () => {
    await at().query('CREATE TABLE locks (door text)');
    const locks = await at().service({ table: 'nestlock.locks' }, { warn: () => {} });
    expect(await locks.run('k', () => 'ran')).toBe('ran');
  });

  it('a missing sequence is created although both tables exist', async () => {
    await at().query(...at().database.ddl('public.nestlock'), ...at().database.ddl('nestlock.nestlock'));
    await at().query('DROP SEQUENCE nestlock.nestlock_fence');
    const locks = await at().service({ table: 'nestlock.nestlock' }, { warn: () => {} });
    expect(await locks.run('k', () => 'ran')).toBe('ran');
  });
});

describe('MySQL', () => {
  const at = useDatabase(DATABASES[1]!);

  beforeEach(async () => {
    for (const name of ['shop', 'shop_locks', 'shop_staging']) await at().query(`DROP DATABASE IF EXISTS ${name}`);
  });

  it.each([
    ['shop.nestlock', 'shop_locks.nestlock'],
    ['shop_locks.nestlock', 'shop.nestlock'],
  ])('beside %s, %s is not created', (first, second) => expectRefusal(at(), first, second));

  it.each([
    ['shop.nestlock', 'shop_staging.nestlock'],
    ['shop_locks.nestlock', 'shop_staging.nestlock'],
    ['shop.nestlock', 'shop_locks.locks'],
  ])('beside %s, %s is created', (first, second) => expectSeparateLocks(at(), first, second));

  it("beside an application's own table of that name, the lock table is created", async () => {
    await at().query('CREATE DATABASE shop', 'CREATE TABLE shop.locks (door text)');
    const locks = await at().service({ table: 'shop_locks.locks' });
    expect(await locks.run('k', () => 'ran')).toBe('ran');
  });
});
