// Runs the configuration examples of the backend pages and of the SQL pages. quick-starts.test.ts runs each page's first example.
import {
  chmodSync,
  chownSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type INestApplicationContext, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { sql as drizzleSql } from 'drizzle-orm';
import { Redis } from 'ioredis';
import { knex } from 'knex';
import { sql as kyselySql } from 'kysely';
import { createPool } from 'mysql2/promise';
import { type Lock, type LockBackend, LockModule, LockService, getLockServiceToken, memoryBackend } from 'nestlock';
import { mysqlBackend, transactionOf as mysqlTransactionOf } from 'nestlock/mysql';
import { postgresBackend, postgresTable, transactionOf } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { zookeeperBackend } from 'nestlock/zookeeper';
import { Pool } from 'pg';
import { createClient } from 'redis';
import { evaluate } from '../advice/support';
import { startCluster } from '../support/servers/cluster';
import { type MariaDbServer, startMariaDb } from '../support/servers/mariadb';
import { startMongo } from '../support/servers/mongodb';
import { whereMongoRuns } from '../support/servers/mongodb-program';
import { startPgBouncer } from '../support/servers/pgbouncer';
import { HOST, freePort } from '../support/servers/ports';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { createCertificate } from '../support/servers/certificate';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../support/servers/sentinel';
import { unprivilegedUser } from '../support/servers/unprivileged-user';
import { type ZooKeeperServer, startZooKeeper } from '../support/servers/zookeeper';
import { loadLedgerModules } from './ledger-modules';
import { blockWith, codeWith } from './pages';
import { run } from './run';

type Replacements = Readonly<Record<string, string>>;

const PASSWORD = 'p@ss:word';
const folder = mkdtempSync(join(tmpdir(), 'nestlock-docs-'));
const KEY = join(folder, 'key.pem');
const CERTIFICATE = join(folder, 'ca.pem');
const originalEnvironment = { ...process.env };
const cleanups: (() => unknown)[] = [];

beforeAll(async () => {
  await createCertificate({ key: KEY, cert: CERTIFICATE, names: ['DNS:localhost', `IP:${HOST}`] });
  chmodSync(folder, 0o755);
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  process.env = { ...originalEnvironment };
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Copies the private key for a database server, which runs as `account` under root. */
function keyFor(account: 'postgres' | 'nobody'): string {
  const path = join(folder, `${account}-key.pem`);
  copyFileSync(KEY, path);

  const user = unprivilegedUser(account);
  if (user) chownSync(path, user.uid, user.gid);
  return path;
}

/**
 * Returns substitutes for the backends' entry points, whose factories have a long `commandTimeout` for busy machines.
 * The factories also accept a URL, client or pool instead of options.
 */
function patientBackends(): Record<string, object> {
  const patient = (entry: string, factory: string, address: string, connection = ''): [string, object] => {
    const actual = jest.requireActual<Record<string, (options: object) => unknown>>(entry);
    const create = (target: string | object): unknown => {
      const commandTimeout = '1m';
      if (typeof target === 'string') return actual[factory]!({ [address]: target, commandTimeout });
      if ('on' in target) return actual[factory]!({ [connection]: target, commandTimeout });
      return actual[factory]!({ ...target, commandTimeout });
    };
    return [entry, { ...actual, [factory]: create }];
  };

  return Object.fromEntries([
    patient('nestlock/redis', 'redisBackend', 'url', 'client'),
    patient('nestlock/postgres', 'postgresBackend', 'url', 'pool'),
    patient('nestlock/mysql', 'mysqlBackend', 'url', 'pool'),
    patient('nestlock/sqlite', 'sqliteBackend', 'file'),
    patient('nestlock/zookeeper', 'zookeeperBackend', 'connect'),
  ]);
}

/** Runs the block of a page that contains `text`, and returns its exports. */
function example(page: string, text: string, replace: Replacements = {}): ReturnType<typeof run> {
  return run(blockWith(`docs/${page}.md`, text), { replace, modules: patientBackends() });
}

/** Creates a service with the `backend` that an example declares. */
async function serviceOf(page: string, text: string, replace: Replacements = {}): Promise<LockService> {
  const { backend } = await example(page, text, { 'const backend': 'export const backend', ...replace });
  return serviceOn(backend);
}

/** Returns a replacement that adds a page's inline options to the backend of an example. */
const adding = (page: string, text: string): Replacements => ({
  'Backend({': `Backend({ ${codeWith(`docs/${page}.md`, text)},`,
});

function serviceOn(backend: LockBackend): LockService {
  const service = new LockService({ backend, ttl: '10m', shutdownTimeout: 0, warn: () => undefined });
  cleanups.push(() => service.close());
  return service;
}

async function boot(module: Type): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  cleanups.push(() => app.close());
  return app;
}

/** Checks that two services exclude each other, and that a waiter gets the lock after its release. */
async function expectSharedLocks(create: () => Promise<LockService>): Promise<void> {
  const holder = await create();
  const other = await create();

  const lock = await holder.acquire('order:7');
  expect(await other.tryAcquire('order:7')).toBeNull();

  const waiting = other.run('order:7', ({ fencingToken }) => fencingToken, { waitTimeout: '2m' });
  await lock.release();
  expect(await waiting).toBeGreaterThan(lock.fencingToken);
}

/** Checks that an `AppModule` has leases by default, and transactions in the module 'ledger'. */
async function expectBothStrategies(module: Type, connectionOf: (lock: Lock) => unknown): Promise<void> {
  const app = await boot(module);
  const leases = app.get(LockService);
  const ledger = app.get<LockService>(getLockServiceToken('ledger'));

  expect(await ledger.run('account:7', (lock) => typeof connectionOf(lock))).toBe('object');
  await expect(leases.run('account:7', connectionOf)).rejects.toThrow(/transaction/);
}

describe('memory and SQLite', () => {
  it('a second registration without an instance name fails', async () => {
    const { AppModule } = await example('backends/memory', 'class AppModule');
    @Module({ imports: [AppModule as Type, LockModule.forRoot({ backend: memoryBackend() })] })
    class Twice {}

    await expect(boot(Twice)).rejects.toThrow('imported twice');
  });

  it('services that share a memory backend compete', async () => {
    const { compete } = await example('backends/memory', 'compete', { 'async function': 'export async function' });

    expect(await compete()).toBeNull();
  });

  it('an absolute path', async () => {
    await expectSharedLocks(() => serviceOf('backends/sqlite', '/var/lib/shop', { '/var/lib/shop': folder }));

    expect(existsSync(join(folder, 'locks.db'))).toBe(true);
  });
});

describe('Redis', () => {
  const redisService = (text: string, replace?: Replacements) => serviceOf('backends/redis', text, replace);

  /** Returns replacements for the addresses of an example, whose hosts are numbered from 1. */
  function addresses(name: string, port: number, servers: readonly RedisServer[]): Replacements {
    const entries = servers.map((server, i) => [
      `host: '${name}${i + 1}', port: ${port}`,
      `host: '${server.host}', port: ${server.port}`,
    ]);
    return Object.fromEntries(entries) as Replacements;
  }

  /** Requires a password for new connections. The connections between the servers stay authenticated. */
  async function requirePassword(servers: readonly RedisServer[], password: string): Promise<void> {
    for (const server of servers) await server.command('acl', 'setuser', 'default', 'resetpass', `>${password}`);
  }

  describe('a single server', () => {
    let server: RedisServer;
    let tlsPort: number;

    beforeAll(async () => {
      tlsPort = await freePort();
      const tls = [`tls-port ${tlsPort}`, `tls-cert-file ${CERTIFICATE}`, `tls-key-file ${KEY}`, 'tls-auth-clients no'];
      server = await startRedis({ password: PASSWORD, conf: [...tls, 'user user on >password ~* &* +@all'] });
    });
    afterAll(() => server?.stop());

    it.each([
      ['from environment variables', HOST],
      ['without a host, on localhost', undefined],
    ])('host, port and password: %s', async (_, host) => {
      delete process.env['REDIS_HOST'];
      if (host) process.env['REDIS_HOST'] = host;
      process.env['REDIS_PORT'] = String(server.port);
      process.env['REDIS_PASSWORD'] = PASSWORD;

      await expectSharedLocks(() => redisService('REDIS_HOST'));
    });

    it('TLS with a private CA', async () => {
      const options = codeWith('docs/backends/redis.md', 'options: { tls').replace('ca.pem', CERTIFICATE);
      const settings = evaluate<object>(`{ ${options} }`, { readFileSync });
      const url = `rediss://user:password@${HOST}:${tlsPort}`;

      await expectSharedLocks(async () => serviceOn(redisBackend({ url, ...settings, commandTimeout: '1m' })));
    });

    it('a client of ioredis', async () => {
      const client = new Redis(server.url);
      cleanups.push(() => client.disconnect());

      await expectSharedLocks(async () => serviceOn(redisBackend({ client, commandTimeout: '1m' })));
    });

    it('a client of node-redis', async () => {
      const client = createClient({ url: server.url });

      await expectSharedLocks(async () => serviceOn(redisBackend({ client, commandTimeout: '1m' })));
    });

    it('a server without pub/sub', async () => {
      await server.command('acl', 'setuser', 'proxy', 'on', '>password', '~*', '+@all', '-@pubsub');
      await server.command('acl', 'log', 'reset');
      const url = `redis://proxy:password@${server.host}:${server.port}`;

      await expectSharedLocks(async () => serviceOn(redisBackend({ url, notifications: false, commandTimeout: '1m' })));

      expect(await server.command('acl', 'log')).toEqual([]);
    });
  });

  describe('Sentinel', () => {
    let group: SentinelGroup;
    let replace: Replacements;

    beforeEach(async () => {
      group = await startSentinel();
      cleanups.push(() => group.stop());
      replace = { ...addresses('sentinel', 26379, group.sentinels), mymaster: group.name };
    });

    it('with passwords for the servers and the sentinels', async () => {
      await requirePassword(group.nodes, PASSWORD);
      await requirePassword(group.sentinels, 'another');
      process.env['REDIS_PASSWORD'] = PASSWORD;
      process.env['SENTINEL_PASSWORD'] = 'another';

      await expectSharedLocks(() => redisService('sentinelPassword', replace));
    });

    it('with grace', async () => {
      const withGrace = { ...replace, 'Backend({': "Backend({ grace: '10m'," };

      await expectSharedLocks(() => redisService('sentinelPassword', withGrace));

      expect(await group.nodes[0]!.command('exists', '{nestlock:}:members')).toBe(1);
    });
  });

  it('a Cluster with a password', async () => {
    const cluster = await startCluster();
    cleanups.push(() => cluster.stop());
    await requirePassword(cluster.nodes, PASSWORD);
    process.env['REDIS_PASSWORD'] = PASSWORD;

    await expectSharedLocks(() => redisService('cluster:', addresses('node', 6379, cluster.nodes.slice(0, 2))));
  });
});

describe('PostgreSQL', () => {
  const URL_OF_PAGE = 'postgres://user:password@db/app';
  let server: PostgresServer;
  let here: Replacements;

  beforeAll(async () => {
    const conf = ['ssl = on', `ssl_key_file = '${keyFor('postgres')}'`, `ssl_cert_file = '${CERTIFICATE}'`];
    server = await startPostgres({ conf });
    here = { [URL_OF_PAGE]: server.url };
  });
  afterAll(() => server?.stop());

  it('an existing pool', async () => {
    const pool = new Pool({ connectionString: server.url });

    await expectSharedLocks(async () => serviceOn(postgresBackend({ pool, commandTimeout: '1m' })));
  });

  it('TLS with a private CA', async () => {
    await expectSharedLocks(() => serviceOf('backends/postgres', 'ssl:', { ...here, 'ca.pem': CERTIFICATE }));

    expect(await server.query('SELECT pid FROM pg_stat_ssl WHERE ssl')).not.toEqual([]);
  });

  it('PgBouncer', async () => {
    const bouncer = await startPgBouncer(server);
    cleanups.push(() => bouncer.stop());
    const options = { url: bouncer.url, notifications: false, commandTimeout: '1m' } as const;

    await expectSharedLocks(async () => serviceOn(postgresBackend(options)));
  });

  it('transactions in a named module, beside leases', async () => {
    const AppModule = await loadLedgerModules('postgres', server.url);

    await expectBothStrategies(AppModule, transactionOf);
  });

  it('five held transaction locks block a free key of their module, but not the leases', async () => {
    const AppModule = await loadLedgerModules('postgres', server.url);
    const app = await boot(AppModule);
    const ledger = app.get<LockService>(getLockServiceToken('ledger'));
    const held: Lock[] = [];
    for (let i = 0; i < 5; i++) held.push(await ledger.acquire(`job:${i}`, { ttl: '10m' }));

    const signal = AbortSignal.timeout(1_000);
    await expect(ledger.run('free', () => true, { signal })).rejects.toThrow();
    expect(signal.aborted).toBe(true);
    expect(await app.get(LockService).run('free', () => true)).toBe(true);

    for (const lock of held) await lock.release();
    expect(await ledger.run('free', () => true)).toBe(true);
  });

  it('maxConnections allows more held locks', async () => {
    const ledger = serviceOn(
      postgresBackend({ url: server.url, strategy: 'transaction', maxConnections: 20, commandTimeout: '1m' }),
    );
    const held: Lock[] = [];

    for (let i = 0; i < 20; i++) held.push(await ledger.acquire(`job:${i}`));

    expect(held.filter((lock) => lock.held)).toHaveLength(20);
    for (const lock of held) await lock.release();
  });

  it.each(['Drizzle', 'Knex', 'Kysely'] as const)("%s writes through the lock's transaction", async (orm) => {
    const { drizzleOf, withKnex, kyselyOf } = await example('guide/lock-transaction', 'drizzleOf');
    const locks = serviceOn(postgresBackend({ url: server.url, strategy: 'transaction', commandTimeout: '1m' }));
    const knexInstance = knex({ client: 'pg', connection: server.url });
    cleanups.push(() => knexInstance.destroy());
    await server.query(`CREATE TABLE ${orm} (id int)`);
    const insert = `INSERT INTO ${orm} VALUES (1)`;
    const writers = {
      Drizzle: (lock: Lock) => drizzleOf(lock).execute(drizzleSql.raw(insert)),
      Knex: (lock: Lock) => withKnex(knexInstance, lock, (trx: typeof knexInstance) => trx.raw(insert)),
      Kysely: (lock: Lock) => kyselySql.raw(insert).execute(kyselyOf(lock)),
    };

    await locks.run('k', writers[orm]);
    const failing = locks.run('k', async (lock) => {
      await writers[orm](lock);
      throw new Error('Declined');
    });

    await expect(failing).rejects.toThrow('Declined');
    expect(await server.query(`SELECT id FROM ${orm}`)).toEqual([{ id: 1 }]);
  });

  describe('a table in its own schema', () => {
    beforeAll(() => server.query('DROP TABLE IF EXISTS public.nestlock')); // the table of the other examples
    afterEach(() => server.query('DROP SCHEMA IF EXISTS nestlock CASCADE'));

    it('is created on first use', async () => {
      await expectSharedLocks(() => serviceOf('sql', '// schema.table', here));

      expect(await server.query("SELECT key FROM nestlock.nestlock WHERE key LIKE '%order%'")).toHaveLength(1);
    });

    it('is left to a migration with createTable: false', async () => {
      const replace = { ...here, ...adding('sql', 'createTable: false') };
      const early = await serviceOf('sql', '// schema.table', replace);
      await expect(early.open()).rejects.toThrow(/createTable/);

      await server.query(postgresTable('nestlock.nestlock'));

      await expectSharedLocks(() => serviceOf('sql', '// schema.table', replace));
    });
  });
});

describe('MySQL', () => {
  let server: MariaDbServer;

  beforeAll(async () => {
    server = await startMariaDb({ conf: [`ssl-key=${keyFor('nobody')}`, `ssl-cert=${CERTIFICATE}`] });
  });
  afterAll(() => server?.stop());

  it('an existing pool', async () => {
    const pool = createPool({ uri: server.url });
    cleanups.push(() => pool.end());

    await expectSharedLocks(async () => serviceOn(mysqlBackend({ pool, commandTimeout: '1m' })));
  });

  it('TLS with a private CA', async () => {
    await server.query("CREATE USER secure@'%' IDENTIFIED BY 'password' REQUIRE SSL");
    await server.query("GRANT ALL ON test.* TO secure@'%'");
    const replace = { 'user:password@db/app': `secure:password@${HOST}:${server.port}/test`, 'ca.pem': CERTIFICATE };

    await expectSharedLocks(() => serviceOf('backends/mysql', 'ssl:', replace));
  });

  it('transactions in a named module, beside leases', async () => {
    const AppModule = await loadLedgerModules('mysql', server.url);

    await expectBothStrategies(AppModule, mysqlTransactionOf);
  });
});

whereMongoRuns(it)('MongoDB: TLS with a private CA, and dbName', async () => {
  const both = join(folder, 'mongodb.pem');
  writeFileSync(both, readFileSync(KEY, 'utf8') + readFileSync(CERTIFICATE, 'utf8'));
  const tls = ['--tlsMode', 'allowTLS', '--tlsCertificateKeyFile', both, '--tlsCAFile', CERTIFICATE];
  const server = await startMongo({ args: [...tls, '--tlsAllowConnectionsWithoutCertificates'] });
  cleanups.push(() => server.stop());
  await server.command({ createUser: 'user', pwd: 'password', roles: [{ role: 'readWrite', db: 'app' }] });
  const replace = { 'db1,db2,db3': server.address, 'ca.pem': CERTIFICATE };

  await expectSharedLocks(() => serviceOf('backends/mongodb', 'tlsCAFile', replace));

  const documents = server.client.db('app').collection<{ _id: string }>('nestlock');
  expect(await documents.countDocuments({ _id: /order/ })).toBe(1);
});

describe('ZooKeeper', () => {
  let server: ZooKeeperServer;
  let here: Replacements;

  beforeAll(async () => {
    server = await startZooKeeper();
    here = { 'zk1,zk2,zk3': server.connectString };
  });
  afterAll(() => server?.stop());

  it('auth keeps other clients out', async () => {
    const anonymous = (root: string): LockService =>
      serviceOn(zookeeperBackend({ connect: server.connectString, root, commandTimeout: '1m' }));
    await anonymous('/app').run('creates the chroot path', () => undefined);
    process.env['ZOOKEEPER_PASSWORD'] = 'secret';

    await expectSharedLocks(() => serviceOf('backends/zookeeper', 'auth:', here));

    await expect(anonymous('/app/nestlock').tryAcquire('order:7')).rejects.toThrow(/auth/);
  });

  it('a longer sessionTimeout', async () => {
    const replace = { 'zk1,zk2,zk3/app': server.connectString, ...adding('backends/zookeeper', 'sessionTimeout:') };
    process.env['ZOOKEEPER_PASSWORD'] = 'secret';

    await expectSharedLocks(() => serviceOf('backends/zookeeper', 'auth:', replace));

    expect(await server.fourLetter('cons')).toContain('to=40000');
  });
});
