import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type INestApplicationContext, Logger, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, getLockBackendToken } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend, postgresTable } from 'nestlock/postgres';
import { type MariaDbServer, startMariaDb } from '../support/servers/mariadb';
import { type MongoServer, startMongo } from '../support/servers/mongodb';
import { HAS_MONGO } from '../support/servers/mongodb-program';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { type ZooKeeperServer, startZooKeeper } from '../support/servers/zookeeper';
import { GENERATED_FILES } from './generated-files';
import { type Block, allPages, blockToRun, blockWith, readPage } from './pages';
import { run } from './run';

let redis: RedisServer;
let zookeeper: ZooKeeperServer;
let postgres: PostgresServer;
let mariadb: MariaDbServer;
let mongo: MongoServer | undefined;
const folder = mkdtempSync(join(tmpdir(), 'nestlock-docs-'));
const apps: INestApplicationContext[] = [];

beforeAll(async () => {
  Logger.overrideLogger(false);
  [redis, zookeeper, postgres, mariadb, mongo] = await Promise.all([
    startRedis(),
    startZooKeeper(),
    startPostgres(),
    startMariaDb(),
    HAS_MONGO ? startMongo() : undefined,
  ]);
});
afterEach(async () => {
  for (const app of apps.splice(0)) await app.close();
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await Promise.all([redis, zookeeper, postgres, mariadb, mongo].map(async (server) => server?.stop()));
});

/** Returns the source text of backend options, with a longer `commandTimeout` for busy machines. */
const withLongTimeout = (target: object): string => JSON.stringify({ ...target, commandTimeout: '1m' });

/** Replacements that shorten the job, and keep its schedule from firing during the test. */
const ONLY_WHEN_CALLED = { 'sleep(1_000)': 'sleep(20)', "'*/10 * * * * *'": "'0 0 29 2 *'" };

describe('README', () => {
  const inSqlite = { "'locks.db'": withLongTimeout({ file: join(folder, 'readme.db') }) };

  /** Starts an instance of the quick start's application, and returns its job. */
  async function startJob(replace: Record<string, string>): Promise<{ send(): Promise<void> }> {
    const { ReportJob } = await run(blockToRun('README.md', 'readme'), { replace: ONLY_WHEN_CALLED });
    const modules = { ...GENERATED_FILES, './report.job.js': { ReportJob } };
    const { AppModule } = await run(blockWith('README.md', '// src/app.module.ts'), { replace, modules });

    const app = await NestFactory.createApplicationContext(AppModule as Type, { logger: false });
    apps.push(app);
    return app.get(ReportJob as Type);
  }

  it('two instances share one run of the job', async () => {
    const print = jest.spyOn(console, 'log').mockReturnValue(undefined);
    try {
      const jobs = await Promise.all([startJob(inSqlite), startJob(inSqlite)]);
      await Promise.all([...jobs, ...jobs].map((job) => job.send()));
      const sent = print.mock.calls.filter(([text]) => String(text).startsWith('The report was sent by process'));
      expect(sent).toHaveLength(1);
    } finally {
      print.mockRestore();
    }
  });

  /** Starts an instance of the first example's application, on Redis. */
  async function startShop() {
    const { AppModule, InvoiceJob } = await run(blockWith('README.md', 'redisBackend('), {
      replace: {
        "'redis://localhost:6379')": `${withLongTimeout({ url: redis.url })}), waitTimeout: '2m'`,
        'number) {}': 'number) { return id; }',
        'async send() {}': 'async send() { return true; }',
        "'0 3 * * *'": "'0 3 29 2 *', { timeZone: 'UTC' }",
      },
    });

    const app = await NestFactory.create(AppModule as Type, { logger: false });
    apps.push(app);
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();

    return {
      locks: app.get(LockService),
      job: app.get<{ send(): Promise<unknown> }>(InvoiceJob as Type),
      ship: (id: string) =>
        fetch(`${url}/orders/${id}/shipment`, { method: 'POST' }).then((response) => response.text()),
    };
  }

  it('the first example locks each order across instances', async () => {
    const [one, other] = [await startShop(), await startShop()];
    const lock = await one.locks.acquire('order:7');

    const shipping = other.ship('7');
    await until('a waiting request', async () => (await one.locks.inspect('order:7')).waiters === 1);
    expect(await other.ship('8')).toBe('8');

    await lock.release();
    expect(await shipping).toBe('7');
  });

  it('the first example runs its job on one instance', async () => {
    const [one, other] = [await startShop(), await startShop()];

    const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2024, 1, 29, 3));
    const runs = [await one.job.send(), await other.job.send()];
    now.mockRestore();

    expect(runs).toEqual([true, undefined]);
  });
});

describe('the quick start of each backend', () => {
  const quickStarts = [
    { name: 'memory', excludesProcesses: false, replace: () => ({}) },
    {
      name: 'sqlite',
      excludesProcesses: true,
      replace: () => ({ "'locks.db'": withLongTimeout({ file: join(folder, 'quick-start.db') }) }),
    },
    {
      name: 'redis',
      excludesProcesses: true,
      replace: () => ({ "'redis://user:password@cache:6379'": withLongTimeout({ url: redis.url }) }),
    },
    {
      name: 'zookeeper',
      excludesProcesses: true,
      replace: () => ({ "'zk1:2181,zk2:2181,zk3:2181'": withLongTimeout({ connect: zookeeper.connectString }) }),
    },
    {
      name: 'postgres',
      excludesProcesses: true,
      replace: () => ({ "'postgres://user:password@db/app'": withLongTimeout({ url: postgres.url }) }),
    },
    {
      name: 'mysql',
      excludesProcesses: true,
      replace: () => ({
        "'mysql://user:password@db/app?allowPublicKeyRetrieval=true'": withLongTimeout({ url: mariadb.url }),
      }),
    },
    {
      name: 'mongodb',
      excludesProcesses: true,
      replace: () => ({ "'mongodb://user:password@db1,db2,db3/app'": withLongTimeout({ url: mongo!.url }) }),
    },
  ];

  /** Boots the block's application with its own backend, as if it were a separate process. */
  async function boot(block: Block, replace: Record<string, string>): Promise<INestApplicationContext> {
    const { AppModule } = await run(block, { replace });
    const app = await NestFactory.createApplicationContext(AppModule as object, { logger: false });
    apps.push(app);
    return app;
  }

  it('has a test', () => {
    const paths = allPages().map(({ path }) => path);
    const names = paths.flatMap((path) => /^docs\/backends\/(.*)\.md$/.exec(path)?.[1] ?? []);
    const builtIn = names.filter((name) => name !== 'custom'); // test/package/custom-backend.test.ts runs that page
    expect(quickStarts.map(({ name }) => name).sort()).toEqual(builtIn.sort());
  });

  const runnable = quickStarts.filter(({ name }) => name !== 'mongodb' || HAS_MONGO);

  it.each(runnable)('gives locks: $name', async ({ name, excludesProcesses, replace }) => {
    const page = `docs/backends/${name}.md`;
    const block = blockToRun(page, 'quick start');
    const firstExample = readPage(page).blocks.find(({ lang }) => lang === 'ts');
    expect(firstExample).toEqual(block);

    const [one, other] = [await boot(block, replace()), await boot(block, replace())];
    expect(one.get<{ name: string }>(getLockBackendToken()).name).toContain(name);
    const [locks, otherLocks] = [one.get(LockService), other.get(LockService)];
    const lock = await locks.acquire('k');
    expect(await locks.tryAcquire('k')).toBeNull();
    const elsewhere = await otherLocks.tryAcquire('k');
    expect(elsewhere === null).toBe(excludesProcesses);
    await elsewhere?.release();
    const { fencingToken } = lock;
    await lock.release();
    expect(await otherLocks.run('k', (next) => next.held && next.fencingToken > fencingToken)).toBe(true);
  });
});

it('the service works without Nest', async () => {
  const block = blockToRun('docs/guide/service.md', 'service without nest');
  const { result } = await run(block, { replace: { "'redis://localhost:6379'": withLongTimeout({ url: redis.url }) } });
  expect(result).toMatch(/^token \d{16}$/);
});

describe('a section that writes through the transaction of its lock', () => {
  const TABLE =
    'CREATE TABLE account (id varchar(20) PRIMARY KEY, balance int NOT NULL, version int NOT NULL DEFAULT 1)';
  const databases = [
    {
      name: 'postgres',
      replace: {} as Record<string, string>,
      query: (sql: string): Promise<object[]> => postgres.query(sql),
      backend: () => postgresBackend({ url: postgres.url, strategy: 'transaction', commandTimeout: '10s' }),
    },
    {
      name: 'mysql',
      replace: { 'nestlock/postgres': 'nestlock/mysql', $1: '?', $2: '?' },
      query: (sql: string): Promise<object[]> => mariadb.query(sql),
      backend: () => mysqlBackend({ url: mariadb.url, strategy: 'transaction', commandTimeout: '10s' }),
    },
  ];

  it.each(databases)('loses no update: $name', async ({ query, backend, replace }) => {
    await query(TABLE);
    await query("INSERT INTO account (id, balance) VALUES ('7', 100)");
    const { AccountService } = await run(blockToRun('docs/guide/lock-transaction.md', 'transaction'), { replace });
    @Module({ imports: [LockModule.forRoot({ instance: 'ledger', backend: backend() })], providers: [AccountService] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    apps.push(app);
    const accounts = app.get<{ withdraw(id: string, amount: number): Promise<void> }>(AccountService);
    await Promise.all([1, 2, 3].map((amount) => accounts.withdraw('7', amount)));
    expect(await query('SELECT balance FROM account')).toMatchObject([{ balance: 94 }]);
  });
});

it('every sql block runs', async () => {
  const isSql = ({ lang, notes }: Block): boolean => lang === 'sql' && !notes.has('run');
  const pages = allPages().filter(({ blocks }) => blocks.some(isSql));
  expect(pages.length).toBeGreaterThan(0);
  for (const { path, blocks } of pages) {
    const schema = path.replace(/\W/g, '_');
    const texts = blocks.filter(isSql).map(({ text }) => text);
    await postgres.query(
      [`CREATE SCHEMA ${schema}`, `SET search_path = ${schema}`, postgresTable(), ...texts].join(';\n'),
    );
  }
});
