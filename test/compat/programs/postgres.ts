// Compatibility checks for the PostgreSQL backend, with the pools, users and migrations of typical applications.
import { randomBytes } from 'node:crypto';
import { LockService } from 'nestlock';
import { postgresBackend, postgresTable, transactionOf, updateVersioned } from 'nestlock/postgres';
import { Client, Pool, type PoolClient, type PoolConfig } from 'pg';
import { lockWith, outcome, LONG_TIMEOUT, type Questions } from '../program';

interface Database {
  readonly url: string;
  /** The URL for a user whose only granted privilege is CREATE on the schema `public`. */
  readonly urlOfApp: string;
  readonly app: string;
  query(...statements: readonly string[]): Promise<Record<string, unknown>[]>;
}

async function query(url: string, ...statements: readonly string[]): Promise<Record<string, unknown>[]> {
  const client = new Client(url);
  await client.connect();
  try {
    let rows: Record<string, unknown>[] = [];
    for (const sql of statements) ({ rows } = await client.query<Record<string, unknown>>(sql));
    return rows;
  } finally {
    await client.end();
  }
}

async function newDatabase(): Promise<Database> {
  const server = process.env['POSTGRES_URL']!;
  const name = `app_${randomBytes(6).toString('hex')}`;
  await query(server, `CREATE DATABASE ${name}`, `CREATE ROLE ${name} LOGIN PASSWORD 'secret'`);
  const url = Object.assign(new URL(server), { pathname: name }).href;
  await query(url, `GRANT CREATE ON SCHEMA public TO ${name}`);
  const urlOfApp = Object.assign(new URL(url), { username: name, password: 'secret' }).href;
  return { url, urlOfApp, app: name, query: (...statements) => query(url, ...statements) };
}

/** Sets `app.tenant` in a listener of the pool event, and returns the value that the lock's transaction sees. */
async function tenantBy(event: 'connect' | 'acquire'): Promise<unknown> {
  const pool = new Pool({ connectionString: (await newDatabase()).url });
  pool.on(event, (client) => void client.query("SET app.tenant = 'acme'"));
  return lockWith(postgresBackend({ ...LONG_TIMEOUT, pool, strategy: 'transaction' }), async (lock) => {
    const client = transactionOf<PoolClient>(lock);
    const { rows } = await client.query<object>("SELECT current_setting('app.tenant', true) AS tenant");
    return rows;
  });
}

/** Creates the lock table as a migration would, and acquires a lock as a user with the given grants. */
async function migrated(grants: (app: string) => readonly string[]): Promise<unknown> {
  const { urlOfApp, app, query } = await newDatabase();
  await query(postgresTable(), ...grants(app));
  return lockWith(postgresBackend({ ...LONG_TIMEOUT, url: urlOfApp, createTable: false }));
}

export const questions: Questions = {
  'a pool that uses all connections its user may have': async () => {
    const { urlOfApp, app, query } = await newDatabase();
    await query(`ALTER ROLE ${app} CONNECTION LIMIT 3`);
    const pool = new Pool({ connectionString: urlOfApp, max: 3, idleTimeoutMillis: 0 });
    await Promise.all([1, 2, 3].map(() => pool.query('SELECT pg_sleep(0.1)')));
    return lockWith(postgresBackend({ ...LONG_TIMEOUT, pool }));
  },
  'an object that passes on what we call': async () => {
    const pool = new Pool({ connectionString: (await newDatabase()).url });
    const own = {
      connect: pool.connect.bind(pool),
      query: pool.query.bind(pool),
      on: pool.on.bind(pool),
      removeListener: pool.removeListener.bind(pool),
      totalCount: 0,
    };
    return lockWith(postgresBackend({ ...LONG_TIMEOUT, pool: own }));
  },
  'a subclass of Pool with a constructor of its own': async () => {
    class AppPool extends Pool {
      constructor(config: { address: string }) {
        super({ connectionString: config.address } satisfies PoolConfig);
      }
    }
    return lockWith(postgresBackend({ ...LONG_TIMEOUT, pool: new AppPool({ address: (await newDatabase()).url }) }));
  },
  'a setting made on connect': () => tenantBy('connect'),
  'a setting made on acquire': () => tenantBy('acquire'),
  'what the work writes': async () => {
    const { url, query } = await newDatabase();
    await query(
      'CREATE TABLE account (id int PRIMARY KEY, version int, balance int)',
      'INSERT INTO account VALUES (1, 1, 0)',
    );
    const locks = new LockService({ backend: postgresBackend({ ...LONG_TIMEOUT, url, strategy: 'transaction' }) });
    const add = (balance: number, end: () => unknown): Promise<unknown> =>
      outcome(() =>
        locks.run('account:1', async (lock) => {
          await updateVersioned(transactionOf(lock), { table: 'account', id: 1, version: 1, set: { balance } });
          return end();
        }),
      );
    const failed = await add(5, () => Promise.reject(new RangeError('no')));
    return [failed, await add(7, () => 'written'), await query('SELECT * FROM account')];
  },
  'a migration by a user who may create in public only': async () => {
    const { urlOfApp } = await newDatabase();
    await query(urlOfApp, postgresTable());
    return 'made';
  },
  'rights to the table that a migration names': () =>
    migrated((app) => [
      `GRANT SELECT, INSERT, UPDATE, DELETE ON nestlock TO ${app}`,
      `GRANT USAGE, SELECT, UPDATE ON SEQUENCE nestlock_fence TO ${app}`,
    ]),
  'rights to all tables in public': () =>
    migrated((app) => [
      `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ${app}`,
      `GRANT USAGE, SELECT, UPDATE ON ALL SEQUENCES IN SCHEMA public TO ${app}`,
    ]),
  'an operator who looks at the held locks': async () => {
    const { url, query } = await newDatabase();
    return lockWith(postgresBackend({ ...LONG_TIMEOUT, url }), () =>
      query('SELECT key FROM nestlock WHERE expires_at > 0'),
    );
  },
};
