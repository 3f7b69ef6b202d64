import { inspect } from 'node:util';
import { LockConfigError, LockLostError, LockService, LockUnavailableError, memoryBackend } from 'nestlock';
import type { Lock, LockBackend } from 'nestlock';
import { IS_MYSQL } from '../../../support/servers/mariadb';
import { freePort } from '../../../support/servers/ports';
import { until } from '../../../support/servers/until';
import { type DatabaseKind, MARIADB, POSTGRES, type Started, urlWith } from './databases';

describe.each([POSTGRES, MARIADB])('$name', (kind: DatabaseKind) => {
  let server: Started;
  const services: LockService[] = [];

  beforeAll(async () => {
    server = await kind.start();
    for (const sql of kind.guest) await server.query(sql);
  });
  afterEach(() => Promise.all(services.splice(0).map((service) => service.close())));
  afterAll(() => server?.stop());

  const backend = (options: object): LockBackend =>
    kind.backend({ commandTimeout: '10s', ...(!('pool' in options) && { url: server.url }), ...options } as never);

  function serviceOn(options: object, warnings: string[] = []): LockService {
    const service = new LockService({ backend: backend(options), warn: (message) => warnings.push(message) });
    services.push(service);
    return service;
  }

  async function refusalOf(options: object): Promise<Error> {
    const error: unknown = await serviceOn(options)
      .open()
      .catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockConfigError);
    return error as Error;
  }

  test('the boot fails with a wrong password', async () => {
    const error = await refusalOf({ url: urlWith(server.url, { password: 'wr0ng' }) });
    const { message } = error;
    expect(message).toMatch(kind.says.password);
    expect(message).toMatch(`${kind.name} refused access`);
    expect(message).toMatch('check the address, user, password, database and privileges');
    expect(inspect(error, { depth: 9 })).not.toContain('wr0ng'); // as a logger would print the error
  });

  test('an error says if the host was never set, since this is localhost then', async () => {
    const options = { host: undefined, port: await freePort() };
    const locks = new LockService({ backend: kind.backend({ options, commandTimeout: '200ms' } as never) });
    services.push(locks);
    const messageOf = (): Promise<string> => locks.run('k', () => 'it ran').catch((error: Error) => error.message);
    // Retries until the error has the hint: on a busy machine, an attempt may time out before the connection is refused.
    await until('the hint', async () => (await messageOf()).includes('(the option "host" is not set'));
  });

  test('the boot fails if the database does not exist', async () => {
    const { message } = await refusalOf({ url: urlWith(server.url, { pathname: '/nowhere' }) });
    expect(message).toMatch(kind.says.database);
  });

  test('the boot warns if no server answers, and locks are unavailable', async () => {
    const warnings: string[] = [];
    const port = String(await freePort());
    const service = serviceOn({ url: urlWith(server.url, { port }), commandTimeout: 5_000 }, warnings);
    await service.open();
    expect(warnings).toEqual([
      expect.stringMatching(/is not available yet \(.*ECONNREFUSED.*\): until it is, every lock fails with LockUnav/),
    ]);
    await expect(service.acquire('k')).rejects.toThrow(LockUnavailableError);
    await expect(service.tryAcquire('k')).rejects.toThrow(/could not be acquired/);
  });

  test('the boot fails if the user cannot create the table, and says what to do', async () => {
    const url = urlWith(server.url, { username: 'guest', password: 'guest' });
    const { message } = await refusalOf({ url, table: 'not_allowed' });
    expect(message).toMatch(kind.says.rights);
    expect(message).toMatch('does not let this user create the table "not_allowed"');
    expect(message).toMatch('create it from the exported DDL');
  });

  test('a pool that was passed in still works after the boot has failed for lack of rights', async () => {
    const pool = kind.pool(urlWith(server.url, { username: 'guest', password: 'guest' }));
    try {
      const service = serviceOn({ pool, table: 'granted_later' });
      await expect(service.open()).rejects.toThrow(LockConfigError);
      await pool.query('SELECT 1');
      await server.query(kind.grant);
      await service.open();
      expect(await service.run('k', () => 'done')).toBe('done');
    } finally {
      await server.query(kind.revoke);
      await pool.end();
    }
  });

  test('the boot fails if the user cannot write to the table', async () => {
    await server.query(kind.ddl('readable'));
    if (kind === POSTGRES) await server.query('GRANT SELECT ON readable, readable_fence TO guest');
    const url = urlWith(server.url, { username: 'guest', password: 'guest' });
    const { message } = await refusalOf({ url, table: 'readable' });
    expect(message).toMatch(kind.says.rights);
    if (kind === MARIADB) return;
    await server.query('GRANT INSERT, UPDATE, DELETE ON readable TO guest');
    const refusal = await refusalOf({ url, table: 'readable', strategy: 'transaction' });
    expect(refusal.message).toMatch('from the sequence public."readable_fence". GRANT USAGE, SELECT, UPDATE on it');
    await server.query('GRANT USAGE, UPDATE ON readable_fence TO guest');
    const service = serviceOn({ url, table: 'readable', strategy: 'transaction' });
    await service.open();
    expect(await service.run('k', () => 'done')).toBe('done');
  });

  test('with createTable: false, the boot fails without a table, and locks work with one from the exported DDL', async () => {
    const { message } = await refusalOf({ table: 'made_by_hand', createTable: false });
    expect(message).toMatch(/The table "made_by_hand" is missing .* with "createTable" set to false, create it/);
    await server.query(kind.ddl('made_by_hand'));
    await server.query(kind.ddl('made_by_hand')); // the DDL is idempotent
    const service = serviceOn({ table: 'made_by_hand', createTable: false });
    await service.open();
    expect(await service.run('k', () => 'done')).toBe('done');
  });

  test.each(['a table of somebody else', 'a column of another type'])('the boot fails if it finds %s', async (what) => {
    await server.query('DROP TABLE IF EXISTS wrong');
    await server.query(
      what === 'a column of another type' ? kind.otherType : 'CREATE TABLE wrong (id int PRIMARY KEY)',
    );
    const { message } = await refusalOf({ table: 'wrong' });
    expect(message).toMatch(
      /The table "wrong" does not have the columns of nestlock \(.+\)\. Choose another name with "table"/,
    );
  });

  test('the table can be in another schema', async () => {
    await server.query(kind === POSTGRES ? 'CREATE SCHEMA app' : 'CREATE DATABASE app');
    const service = serviceOn({ table: 'app.locks' });
    await service.open();
    expect(await service.run('k', () => 'done')).toBe('done');
    const rows = await server.query('SELECT * FROM app.locks');
    expect(rows.filter((row) => (row as { key: string }).key !== 'purge:')).toHaveLength(1);
  });

  test.each(['transaction', 'optimistic'])('"%s" refuses permits and unsupported shared locks', async (strategy) => {
    const service = serviceOn({ strategy });
    await expect(service.run('k', () => 1, { permits: 3 })).rejects.toThrow(/Use the strategy "lease"/);
    if (kind === MARIADB && !IS_MYSQL && strategy === 'transaction') {
      expect(await service.run('k', () => 'shared', { mode: 'shared' })).toBe('shared');
    } else {
      await expect(service.run('k', () => 1, { mode: 'shared' })).rejects.toThrow(LockConfigError);
    }
  });

  test('the strategies "optimistic" and "transaction" refuse what they do not support', async () => {
    const optimistic = serviceOn({ strategy: 'optimistic' });
    await expect(optimistic.acquire('k')).rejects.toThrow(/acquire\(\) cannot be used with the backend/);
    await expect(optimistic.tryAcquire('k')).rejects.toThrow(LockConfigError);
    await expect(optimistic.run(['a', 'b'], () => 1)).rejects.toThrow(/Several keys at once/);
    await expect(optimistic.run('k', (lock) => lock.fencingToken)).rejects.toThrow(/has no fencing token/);
    await expect(serviceOn({ strategy: 'transaction' }).run('k', () => 1, { minHold: 500 })).rejects.toThrow(
      /"minHold"/,
    );
  });

  describe('transactionOf', () => {
    const use = (lock: Lock): unknown => kind.transactionOf(lock);

    test('refuses locks without a transaction, and those of another database', async () => {
      const memory = new LockService({ backend: memoryBackend() });
      await expect(memory.run('k', use)).rejects.toThrow(
        `Expected the argument of transactionOf() to be a lock of ${kind.name} with the strategy "transaction" or "optimistic", ` +
          'got a lock without a transaction.',
      );
      await expect(serviceOn({ strategy: 'lease' }).run('k', use)).rejects.toThrow(/got a lock without a transaction/);
      const other = kind === POSTGRES ? MARIADB : POSTGRES;
      await expect(
        serviceOn({ strategy: 'transaction' }).run('k', (lock) => other.transactionOf(lock)),
      ).rejects.toThrow(
        `a lock of ${other.name} with the strategy "transaction" or "optimistic", got a lock of ${kind.name}.`,
      );
      await memory.close();
    });

    test('refuses locks that have ended, handles, and other objects', async () => {
      const service = serviceOn({ strategy: 'transaction' });
      const over = await service.run('k', (lock) => lock);
      expect(() => use(over)).toThrow(LockLostError);
      const handle = await service.acquire('k');
      expect(() => use(handle)).toThrow(/cannot be used with a handle of acquire\(\) or tryAcquire\(\)/);
      await handle.release();
      expect(() => use({} as Lock)).toThrow(LockConfigError);
      expect(() => use(undefined as unknown as Lock)).toThrow(
        /Expected the argument of transactionOf\(\) to be the lock/,
      );
    });
  });

  test('keys and labels may contain all kinds of characters', async () => {
    const service = serviceOn({});
    const keys = [
      "o'key",
      'back\\slash',
      'nul\u0000',
      'ünï 🎟',
      '"; DROP TABLE nestlock; --',
      'x'.repeat(1_024),
      '%',
      '?',
      '$1',
    ];
    const locks = await Promise.all(keys.map((key) => service.acquire(key, { label: key.slice(0, 256) })));
    for (const key of keys) expect(await service.tryAcquire(key)).toBeNull();
    await Promise.all(locks.map((lock) => lock.release()));
    expect(await service.tryAcquire("o'ke")).not.toBeNull();
  });
});
