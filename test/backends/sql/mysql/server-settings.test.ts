// Behaviour in which MySQL differs from MariaDB. `.ci/run --all` runs this file on both.
import { type Connection, createConnection, createPool, type PoolOptions } from 'mysql2/promise';
import { mysqlTable } from '../../../../lib/backends/sql/mysql';
import { LockConfigError } from '../../../../lib/core/errors';
import { IS_MYSQL, MYSQL_PRODUCT } from '../../../support/servers/mariadb';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { closeLater, STRATEGIES, useDatabase } from '../support';

describe(MYSQL_PRODUCT, () => {
  const on = useDatabase(DATABASES[1]!, { conf: ['innodb-rollback-on-timeout'] });
  const urlWith = (parts: Partial<URL>): string => Object.assign(new URL(on().server.url), parts).href;

  async function createAccount(name: string, clause = ''): Promise<string> {
    await on().query(`CREATE USER ${name} IDENTIFIED BY 'secret' ${clause}`, `GRANT ALL ON test.* TO ${name}`);
    return urlWith({ username: name, password: 'secret' });
  }

  it.each(STRATEGIES)('%s: creates the database of the table, also after it was dropped', async (strategy) => {
    const locks = await on().service({ strategy, table: `locks_${strategy}.nestlock` });
    expect(await locks.run('k', () => 'first')).toBe('first');
    await on().query(`DROP DATABASE locks_${strategy}`);
    expect(await locks.run('k', () => 'second')).toBe('second');
  });

  it('does not create the database of the URL', async () => {
    const opening = on().service({ url: urlWith({ pathname: '/misspelt' }) });
    await expect(opening).rejects.toThrow(/refused access \(Unknown database 'misspelt'/);
    expect(await on().query("SHOW DATABASES LIKE 'misspelt'")).toEqual([]);
  });

  it('does not create the database of the table if "createTable" is false', async () => {
    await expect(on().service({ table: 'absent.nestlock', createTable: false })).rejects.toThrow(/is missing/);
    expect(await on().query("SHOW DATABASES LIKE 'absent'")).toEqual([]);
  });

  it('fails at startup if the table does not use InnoDB', async () => {
    await on().query(mysqlTable('other_engine').replace('InnoDB', 'MyISAM'));
    const opening = on().service({ table: 'other_engine', commandTimeout: '60s' });
    await expect(opening).rejects.toThrow('its engine is MyISAM, not InnoDB');
  });

  it('starts while a table in another database is being created', async () => {
    await on().query('CREATE DATABASE reports');
    const creating = on().query('CREATE TABLE reports.slow (id int PRIMARY KEY) SELECT SLEEP(600) AS id');
    creating.catch(() => undefined); // the statement is killed below
    const findThreads = () => on().query("SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'");
    await until('the slow statement', async () => (await findThreads()).length > 0);
    const [thread] = await findThreads();

    try {
      const warn = jest.fn();
      const locks = await on().service({ commandTimeout: '60s' }, { warn });
      expect(warn).not.toHaveBeenCalled();
      expect(await locks.run('k', () => 'locked')).toBe('locked');
    } finally {
      await on().query(`KILL ${Number(thread!['ID'])}`);
    }
  });

  it.each([
    ['locked', 'ACCOUNT LOCK'],
    ['expired', 'PASSWORD EXPIRE'],
  ])('fails at startup if the account is %s', async (name, clause) => {
    const opening = on().service({ url: await createAccount(`${name}_user`, clause) });
    await expect(opening).rejects.toThrow(LockConfigError);
    await expect(opening).rejects.toThrow(/locked|expired|SET PASSWORD/);
  });

  it('fails at startup for unknown accounts, to which the server assigns any authentication plugin', async () => {
    for (let i = 0; i < 20; i++)
      await expect(on().service({ url: urlWith({ username: `unknown${i}` }) })).rejects.toThrow(LockConfigError);
  });

  it.each(STRATEGIES)("%s: logs in with the options of the application's pool after a restart", async (strategy) => {
    const locks = await on().service({ strategy, pool: on().pool(1).pool, commandTimeout: '60s' });
    await on().restart('SIGKILL'); // clears MySQL's password cache
    expect(await locks.run('k', () => 'locked')).toBe('locked');
  });

  it('lease: copies unknown options of the pool, but not those that change statements', async () => {
    const queryFormat = (): string => 'SELECT invalid';
    const pool = createPool({ uri: on().server.url, queryFormat, flags: ['-FOUND_ROWS'] } as PoolOptions);
    closeLater(() => pool.end());
    const { config } = pool.pool as unknown as { config: { connectionConfig: object } };
    Object.assign(config.connectionConfig, { futureOption: true });
    const copied: unknown[] = [];
    pool.pool.on('connection', (connection) =>
      copied.push((connection.config as { futureOption?: true }).futureOption),
    );
    const locks = await on().service({ pool });
    expect(await locks.run('k', () => locks.tryAcquire('k'))).toBeNull();
    expect(new Set(copied)).toEqual(new Set([true]));
  });

  describe('acquireWithin through a client that prepares every statement, as Prisma does', () => {
    async function connect(): Promise<{ connection: Connection; execute(sql: string): Promise<unknown> }> {
      const connection = await createConnection(on().server.url);
      closeLater(() => connection.end());
      return { connection, execute: (sql) => connection.execute(sql) };
    }

    it('holds the lock until the transaction ends', async () => {
      const [locks, other] = [
        await on().service({ strategy: 'transaction' }),
        await on().service({ strategy: 'transaction' }),
      ];
      const { connection, execute } = await connect();
      await connection.beginTransaction();
      await locks.acquireWithin(execute, 'k');
      expect(await other.tryAcquire('k')).toBeNull();
      await connection.commit();
      expect(await other.run('k', () => 'acquired')).toBe('acquired');
    });

    it('rejects a client without a transaction', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      await expect(locks.acquireWithin((await connect()).execute, 'k')).rejects.toThrow(/needs an open transaction/);
    });

    it('reports a conflict if the server has rolled back the transaction after a lock timeout', async () => {
      const locks = await on().service({ strategy: 'transaction' });
      const { connection, execute } = await connect();
      await connection.query('SET innodb_lock_wait_timeout = 1');
      const held = await locks.acquire('k');
      await connection.beginTransaction();
      await expect(locks.acquireWithin(execute, 'k')).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
      await held.release();
    });
  });

  (IS_MYSQL ? describe : describe.skip)('only MySQL', () => {
    it('acquireWithin without savepoints retries its own query on a new connection', async () => {
      const proxy = await on().proxy();
      // Limits the pool to one connection, because the backend retries a query only if it failed on a reused connection. With a larger
      // pool, the query could get a new connection while the background purge uses the existing one.
      const locks = await on().service({ strategy: 'transaction', url: proxy.url, options: { connectionLimit: 1 } });
      const connection = await createConnection(on().server.url);
      closeLater(() => connection.end());
      await connection.beginTransaction();
      proxy.dropNext('requests', ({ sent }) => sent.includes('AND fence >='));
      await locks.acquireWithin((sql: string) => connection.execute(sql), 'k');
      expect(proxy.dropped).toBe(1);
      await connection.commit();
    });

    it("fails at startup if the account's authentication plugin is not loaded", async () => {
      const url = await createAccount('legacy_user');
      await on().query("UPDATE mysql.user SET plugin = 'removed' WHERE user = 'legacy_user'", 'FLUSH PRIVILEGES');
      await expect(on().service({ url })).rejects.toThrow(/refused access \(Plugin 'removed' is not loaded/);
    });

    it("fails at startup, naming the URL parameters, if mysql2 may not request the server's public key", async () => {
      const url = new URL(await createAccount('uncached_user'));
      const needsOption = url.searchParams.has('allowPublicKeyRetrieval'); // the URL has this parameter with mysql2 3.26 and newer
      url.search = '';
      const opening = on().service({ url: url.href });
      const outcome = await opening.then(() => 'opened', String);
      expect(outcome).toMatch(needsOption ? /^LockConfigError.*URL.*"allowPublicKeyRetrieval=true"/ : /^opened$/);
      expect(outcome).not.toMatch('check the address, user, password');
      await on().service({ url: `${url.href}?sslmode=require` });
    });
  });
});
