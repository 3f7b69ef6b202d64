import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { createPool, type PoolOptions } from 'mysql2/promise';
import { Pool } from 'pg';
import { mysqlBackend } from '../../../lib/backends/sql/mysql';
import type { Lock } from '../../../lib/core/lock';
import { LockService } from '../../../lib/core/lock-service';
import { startMariaDb } from '../../support/servers/mariadb';
import { until, untilRenewed } from '../../support/servers/until';
import { DATABASES } from './databases';
import { closeLater, EXCLUSIVE, STRATEGIES, useDatabase } from './support';

/** The properties in which the pools of `pg` and `mysql2/promise` store the password. */
interface PoolWithPassword {
  readonly options?: { connectionString: string };
  readonly pool?: { readonly config: { readonly connectionConfig: { password: string } } };
}

describe.each(DATABASES)('$name: the pool of the application', (database) => {
  const on = useDatabase(database);

  it.each(EXCLUSIVE)('may be used up: locks are still acquired, waited for and renewed (%s)', async (strategy) => {
    const pool = on().pool(1);
    const locks = await on().service({ strategy, pool: pool.pool }, { ttl: 3_000 });
    const other = await on().service({ strategy }, { ttl: 3_000 });
    const busy = await pool.connect();
    await other.run('k', () => undefined);
    const lock = await locks.acquire('k');
    const waiting = other.acquire('k');
    await sleep(4_000);
    expect(lock.held).toBe(true);
    await lock.release();
    await (await waiting).release();
    busy.release();
    expect(pool.total).toBe(1);
  });

  it.each(['transaction', 'optimistic'] as const)(
    'serves all sections that query it, even with a single connection (%s)',
    async (strategy) => {
      const pool = on().pool(1);
      const locks = await on().service({ strategy, pool: pool.pool });
      const work = async (): Promise<void> => {
        const connection = await pool.connect();
        await connection.query('SELECT 1');
        connection.release();
      };
      await Promise.all(Array.from({ length: 8 }, (_, i) => locks.run(`k${i}`, work)));
    },
  );

  it.each(EXCLUSIVE)('may be closed before the lock is released (%s)', async (strategy) => {
    const pool = on().database.pool(on().server.url, 2);
    const locks = await on().service({ strategy, pool: pool.pool });
    await locks.run('k', async (lock) => {
      await pool.end();
      if (strategy === 'transaction') await on().write(lock, 'committed');
    });
    const next = await (await on().service({ strategy })).tryAcquire('k');
    expect(next).not.toBeNull();
    await next!.release();
    expect(await on().written()).toEqual(strategy === 'transaction' ? ['committed'] : []);
  });

  it.each(STRATEGIES)('may have options that suit only its own queries (%s)', async (strategy) => {
    const [one, other] = [
      await on().service({ strategy, pool: unusualPool() }),
      await on().service({ strategy, pool: unusualPool() }),
    ];
    let inside = 0;
    const work = async (lock: Lock): Promise<void> => {
      if (strategy === 'optimistic')
        database.clientOf(lock); // otherwise, a conflict is not retried
      else expect(++inside).toBe(1);
      await sleep(300);
      inside--;
    };
    await Promise.all([one, other, one, other].map((locks) => locks.run('k', work)));
  });

  /** Creates a pool with many non-default driver options. */
  function unusualPool(): object {
    if (database.name === 'PostgreSQL') {
      const times = { query_timeout: 150, connectionTimeoutMillis: 1, idleTimeoutMillis: 1, maxLifetimeSeconds: 1 };
      const pool = new Pool({
        connectionString: on().server.url,
        ...times,
        max: 1,
        maxUses: 1,
        binary: true,
      } as object);
      closeLater(() => pool.end());
      return pool;
    }
    const others = { resetOnRelease: true, rowsAsArray: true, dateStrings: true, typeCast: false, nestTables: '_' };
    const limits = { waitForConnections: false, connectionLimit: 1, queueLimit: 1, connectTimeout: 1, idleTimeout: 1 };
    const pool = createPool({ uri: on().server.url, ...others, ...limits, namedPlaceholders: true } as PoolOptions);
    closeLater(() => pool.end());
    return pool;
  }

  it('may be of a subclass with another constructor', async () => {
    const { pool } = on().pool(1) as { pool: { pool?: object } };
    const core = pool.pool ?? pool;
    class Configured extends (core.constructor as new (options: unknown) => object) {
      constructor(config: { get(name: string): unknown }) {
        super(config.get('pool'));
      }
    }
    Object.setPrototypeOf(core, Configured.prototype);
    const locks = await on().service({ pool });
    await locks.run('k', () => undefined);
  });

  it('may get another password', async () => {
    await on().query(...database.newUser);
    const url = Object.assign(new URL(on().server.url), { username: 'app', password: 'app' });
    const { pool } = on().pool(1, url.href) as { pool: PoolWithPassword };
    const locks = await on().service({ pool });
    const word = database.name === 'PostgreSQL' ? 'PASSWORD' : 'IDENTIFIED BY';
    await on().query(`ALTER USER app ${word} 'changed'`);
    url.password = 'changed';
    if (pool.options) pool.options.connectionString = url.href;
    else pool.pool!.config.connectionConfig.password = 'changed';
    await on().kill(...(await on().ids(database.sessions)));
    await locks.run('k', () => undefined);
  });

  it('may read uncommitted data: a lock is still renewed', async () => {
    const { pool } = on().pool(1) as { pool: NodeJS.EventEmitter };
    const event = database.name === 'PostgreSQL' ? 'connect' : 'connection';
    const set =
      database.name === 'PostgreSQL'
        ? "SET default_transaction_isolation = 'read uncommitted'"
        : 'SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED';
    pool.on(event, (client: { query(sql: string): unknown }) => void client.query(set));
    const locks = await on().service({ strategy: 'transaction', pool }, { ttl: 12_000 });
    const lock = await locks.acquire('k');
    await untilRenewed(lock);
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it.each(EXCLUSIVE)('may use all connections that the server allows (%s)', async (strategy) => {
    await on().query(...database.limitedUser);
    const pool = on().pool(2, Object.assign(new URL(on().server.url), { username: 'few', password: 'few' }).href);
    const clients = [await pool.connect(), await pool.connect()];
    for (const client of clients) client.release();
    const locks = await on().service({ strategy, pool: pool.pool, table: `few_${strategy}` });
    await locks.run('k', async (lock) => {
      expect(await locks.tryAcquire('k')).toBeNull();
      if (strategy === 'transaction') expect(await database.through(lock, 'SELECT 1 AS one')).toHaveLength(1);
    });
    await until('idle connections', () => pool.idle === 2);
    const client = await pool.connect();
    expect(client.listeners).toBe(clients[0]!.listeners);
    client.release();
  });

  it('loses no slot to a borrowed connection that does not answer', async () => {
    await on().query(...database.limitedUser);
    const proxy = await on().proxy();
    const pool = on().pool(2, Object.assign(new URL(proxy.url), { username: 'few', password: 'few' }).href);
    const clients = [await pool.connect(), await pool.connect()];
    const locks = on().unopened({ pool: pool.pool, table: 'few_silent', commandTimeout: '3s' });
    for (const client of clients) {
      // Leaves a transaction open, so that the PostgreSQL backend also has to send a statement when it borrows this connection.
      await client.query(database.begin);
      client.release();
    }
    const old = new Set<unknown>();
    proxy.cut((connection) => !old.add(connection)); // collects the open connections, and cuts none
    proxy.drop('replies', (connection) => old.has(connection));
    await expect(locks.tryRun('k', () => undefined)).rejects.toMatchObject({ name: 'LockUnavailableError' });
    await until('that the borrowed connection is closed', () => pool.total < 2 && pool.idle === pool.total);
    await proxy.restore();
    proxy.cut(); // ends the transaction of a connection that was not borrowed
  });

  it('calls its listeners for connections in use for each section, in its async context', async () => {
    const { pool } = on().pool(1) as { pool: NodeJS.EventEmitter };
    const emitter = (pool as { pool?: NodeJS.EventEmitter }).pool ?? pool;
    const tenant = new AsyncLocalStorage<string>();
    const [set, read] =
      database.name === 'PostgreSQL'
        ? ['SET application_name =', "SELECT current_setting('application_name') AS value"]
        : ['SET @tenant =', 'SELECT @tenant AS value'];
    const prepare = (client: { query(sql: string): unknown }): void => {
      client.query(`${set} '${tenant.getStore()}'`);
    };
    let released = 0;
    emitter.on('acquire', prepare).on('release', () => released++);
    const locks = await on().service({ strategy: 'transaction', pool, maxConnections: 1 }, { maxLocalHandoffs: 32 });
    const section = (name: string): Promise<unknown> =>
      tenant.run(name, () => locks.run('k', async (lock) => (await database.through(lock, read))[0]!['value']));
    const names = Array.from({ length: 9 }, (_, i) => `tenant${i}`);
    expect(await Promise.all(names.map(section))).toEqual(names);
    expect(released).toBe(names.length);
  });

  it('lets its listeners prepare the connections of locks as well', async () => {
    const { pool } = on().pool(1) as { pool: NodeJS.EventEmitter };
    const [event, set, read] =
      database.name === 'PostgreSQL'
        ? ['connect', "SET application_name = 'prepared'", "SELECT current_setting('application_name') AS value"]
        : ['connection', "SET @tenant = 'prepared'", 'SELECT @tenant AS value'];
    pool.on(event, (client: { query(sql: string): unknown }) => void client.query(set));
    const locks = await on().service({ strategy: 'transaction', pool });
    await locks.run('k', async (lock) => {
      expect(await database.through(lock, read)).toEqual([{ value: 'prepared' }]);
    });
  });
});

describe('PostgreSQL: the pool of the application', () => {
  const on = useDatabase(DATABASES[0]!);

  it('is refused at startup if its clients lack "unref", as before pg 8.7', async () => {
    const { pool } = on().pool(1) as { pool: { Client: unknown } };
    pool.Client = class {};
    await expect(on().service({ pool })).rejects.toThrow('nestlock needs pg 8.7 or newer');
  });

  it('may be a wrapper that hides its options', async () => {
    const pool = new Pool({ connectionString: on().server.url });
    closeLater(() => pool.end());
    const wrapper = {
      connect: pool.connect.bind(pool),
      query: pool.query.bind(pool),
      on: pool.on.bind(pool),
      removeListener: pool.removeListener.bind(pool),
      totalCount: 0,
    };
    const locks = await on().service({ pool: wrapper });
    const other = await on().service();

    expect(await locks.run('k', () => other.tryAcquire('k'))).toBeNull();
  });

  it('may have parsers of its own', async () => {
    const types = { getTypeParser: () => () => ({ parsed: true }) };
    const pool = new Pool({ connectionString: on().server.url, types });
    const locks = await on().service({ pool });
    const lock = await locks.acquire('k');
    expect(await locks.tryAcquire('k')).toBeNull();
    await lock.release();
    await pool.end();
  });
});

describe.each(DATABASES)('$name: connections that no longer work', (database) => {
  const on = useDatabase(database);
  beforeAll(() => on().query(...database.newUser));

  it.each(STRATEGIES)('do not make the next call fail, be they closed or silent (%s)', async (strategy) => {
    const proxy = await on().proxy();
    const locks = await on().service({ url: proxy.url, strategy });
    // Uses three keys, because PostgreSQL would batch more leases into one statement on one connection.
    const several = (): Promise<unknown> => Promise.all(['a', 'b', 'c'].map((key) => locks.run(key, () => true)));
    await several();
    await sleep(200); // until the connections are back in the pool
    proxy.cut(() => true);
    await several();
    const old = new Set<unknown>();
    await until('three open connections', async () => {
      await several();
      await sleep(200);
      old.clear();
      proxy.cut((connection) => !old.add(connection)); // collects the open connections, and cuts none
      return old.size > 2;
    });
    proxy.drop('both', (connection) => old.has(connection));
    // No pooled connection replies now. The call must still succeed, although it has no time to try each of those connections.
    await locks.run('a', () => true);
    await proxy.restore();
  });

  /** Statements that make new connections read-only, as on a demoted primary, and writable again. Open connections are unaffected. */
  const [readOnly, writable] =
    database.name === 'PostgreSQL'
      ? ['SET default_transaction_read_only = on', 'RESET ALL'].map((change) => `ALTER USER app ${change}`)
      : ['ONLY', 'WRITE'].map((access) => `SET GLOBAL TRANSACTION READ ${access}`);

  async function demote(): Promise<void> {
    await on().query(readOnly!);
    await on().kill(...(await on().ids(database.sessions)));
  }

  it('optimistic: the first call after a failover to another server succeeds', async () => {
    const url = Object.assign(new URL(on().server.url), { username: 'app', password: 'app' }).href;
    const locks = await on().service({ url, strategy: 'optimistic' });
    const attempt = (): Promise<unknown> => locks.run('k', () => true).catch((error: Error) => error.message);
    await demote();
    await until('a refusal', async () => /read.only/i.test(String(await attempt())));
    await on().query(writable!);
    await sleep(200);
    expect(await attempt()).toBe(true);
  });

  it.each(EXCLUSIVE)('%s: a call during a failover waits until the server can write', async (strategy) => {
    const url = Object.assign(new URL(on().server.url), { username: 'app', password: 'app' }).href;
    const locks = await on().service({ url, strategy, commandTimeout: '60s' });
    await demote();
    let hasRun = false;
    const running = locks.run('k', () => (hasRun = true));
    await sleep(500);
    expect(hasRun).toBe(false);
    await on().query(writable!);
    await expect(running).resolves.toBe(true);
  });

  it('lease: a request that a failover has interrupted does not end the lock that its claim gets later', async () => {
    const url = Object.assign(new URL(on().server.url), { username: 'app', password: 'app' }).href;
    const locks = await on().service({ url, strategy: 'lease', commandTimeout: '60s' });
    await locks.run('k', () => undefined);
    const other = await on().pool(1).connect();
    await other.query('START TRANSACTION');
    await other.query('SELECT * FROM nestlock FOR UPDATE');
    const running = locks.run('k', () => sleep(2_000, true));
    running.catch(() => undefined);
    const blocked =
      database.name === 'PostgreSQL'
        ? "SELECT pid AS id FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
        : "SELECT ID AS id FROM information_schema.PROCESSLIST WHERE USER = 'app' AND COMMAND <> 'Sleep'";
    const [id] = await until('a request that waits', async () => {
      const ids = await on().ids(blocked);
      return ids.length > 0 && ids;
    });
    await on().query(readOnly!);
    await on().kill(id);
    await other.query('ROLLBACK');
    other.release();
    await sleep(500);
    await on().query(writable!);
    await expect(running).resolves.toBe(true);
  });

  it.each(STRATEGIES)('%s: a claim waits until a server that restarts is back', async (strategy) => {
    const locks = await on().service({ strategy, commandTimeout: '60s' });
    await locks.run('k', () => undefined);
    await on().server.kill();
    const running = locks.run('k', () => true);
    running.catch(() => undefined);
    await new Promise((resolve) => setTimeout(resolve, 500));
    await on().server.start();
    await expect(running).resolves.toBe(true);
  });
});

it('a server with autocommit = 0, and a pool that resets its connections: nobody else gets a lock that is held', async () => {
  const server = await startMariaDb({ conf: ['autocommit=0'] });
  const pools = [1, 2, 3].map(() => createPool({ uri: server.url, resetOnRelease: true } as PoolOptions));
  const own = mysqlBackend({ url: server.url, commandTimeout: '20s', options: { resetOnRelease: true } });
  const backends = [...pools.map((pool) => mysqlBackend({ pool, commandTimeout: '20s' })), own];
  const services = backends.map((backend) => new LockService({ backend, ttl: '30s' }));
  try {
    for (const holder of services) {
      const lock = await holder.acquire('k');
      for (const other of services) if (other !== holder) expect(await other.tryAcquire('k')).toBeNull();
      await lock.release();
    }
  } finally {
    await Promise.all(services.map((locks) => locks.close()));
    await Promise.all(pools.map((pool) => pool.end()));
    await server.stop();
  }
});
