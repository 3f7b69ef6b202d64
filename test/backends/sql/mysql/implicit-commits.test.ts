// Compares nestlock's list of statements that commit implicitly with the behaviour of the server.
import { IS_MYSQL, MYSQL_PRODUCT } from '../../../support/servers/mariadb';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';

const KEY_CACHE = ['CACHE INDEX counters IN default', 'LOAD INDEX INTO CACHE counters'];

const COMMITTING = [
  'ANALYZE TABLE counters',
  'analyze no_write_to_binlog tables counters',
  'ANALYZE TABLE`counters`',
  'CHECK TABLE counters',
  'OPTIMIZE LOCAL TABLE counters',
  'REPAIR TABLE counters',
  'FLUSH STATUS',
  'GRANT SELECT ON test.* TO guest',
  'REVOKE SELECT ON test.* FROM guest',
  "SET PASSWORD FOR guest = ''",
  'RESET REPLICA',
  "INSTALL PLUGIN missing SONAME 'missing.so'",
  'UNINSTALL PLUGIN missing',
  'SET LOCAL autocommit = 1',
  ...(IS_MYSQL
    ? ['SET DEFAULT ROLE NONE TO guest', 'STOP REPLICA', ...KEY_CACHE]
    : ['SET DEFAULT ROLE NONE FOR guest', 'CHECK VIEW missing']),
];

const HARMLESS = [
  'SELECT 1 AS flush',
  'CHECKSUM TABLE counters',
  'SET @password = 1',
  'SET autocommit = 0',
  'CREATE  TEMPORARY TABLE scratch (n int)',
  ...(IS_MYSQL
    ? ['EXPLAIN ANALYZE SELECT 1', 'RESET PERSIST']
    : ['ANALYZE SELECT tables FROM (SELECT 1 AS tables) t', ...KEY_CACHE]),
];

describe(MYSQL_PRODUCT, () => {
  const database = DATABASES[1]!;
  const on = useDatabase(database);

  it('rejects the statements that commit implicitly, and keeps the lock', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    const running = locks.run('k', async (lock) => {
      await on().write(lock, 'first half');
      for (const sql of COMMITTING)
        await expect(database.through(lock, sql)).rejects.toThrow('would end the transaction');
      await expect(on().query('SELECT 1 FROM nestlock FOR UPDATE NOWAIT')).rejects.toMatchObject({
        errno: IS_MYSQL ? 3572 : 1205,
      });
      throw new RangeError('The second half is invalid');
    });

    await expect(running).rejects.toThrow('The second half is invalid');
    expect(await on().written()).toEqual([]);
  });

  it('does not quote a password in that error', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    const running = locks.run('k', (lock) => database.through(lock, "SET PASSWORD = 'secret'"));
    await expect(running).rejects.toThrow('"SET PASSWORD = …" would end the transaction');
  });

  it('each of these statements commits without nestlock', async () => {
    await on().query('CREATE USER guest');
    const connection = await on().pool(1).connect();
    for (const [i, sql] of COMMITTING.entries()) {
      await connection.query('SET autocommit = 0');
      await connection.query(`INSERT INTO writes VALUES ('${i}')`);
      await connection.query(sql).catch(() => undefined); // the commit precedes an error, such as a missing plugin
      await connection.query('ROLLBACK');
    }
    connection.release();

    const written = await on().written();
    expect(COMMITTING.filter((_, i) => !written.includes(String(i)))).toEqual([]);
  });

  it('sends similar statements that commit nothing', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    await locks.run('k', async (lock) => {
      await on().write(lock, 'kept');
      for (const sql of HARMLESS) await database.through(lock, sql);
      expect(await on().written()).toEqual([]);
    });
    expect(await on().written()).toEqual(['kept']);
  });
});
