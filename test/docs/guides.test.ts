import { spawn } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { format } from 'node:util';
import { createInterface } from 'node:readline';
import { ApolloDriver } from '@nestjs/apollo';
import { Controller, type ExceptionFilter, Get, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { GraphQLModule, Query } from '@nestjs/graphql';
import { ScheduleModule } from '@nestjs/schedule';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import {
  DistributedLock,
  type LockEvent,
  LockModule,
  type LockModuleOptions,
  LockService,
  memoryBackend,
} from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { ClsModule } from 'nestjs-cls';
import { io } from 'socket.io-client';
import request from 'supertest';
import { DataSource, EntitySchema } from 'typeorm';
import { type BootOptions, boot, serve } from '../nest/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { nonEmpty } from '../support/non-empty';
import * as nestjsLocks from './context/nestjs-locks';
import { type Block, blockWith, readPage } from './pages';
import { codeOf, expectAllToHaveRun, run, runSync } from './run';
import { recordSubscriptions } from './subscriptions';

let redis: RedisServer;
let postgres: PostgresServer;
const toClose: (() => unknown)[] = [];
/** The console output of the code blocks. */
let printed: string[];

beforeAll(async () => {
  [redis, postgres] = await Promise.all([startRedis(), startPostgres()]);
});
beforeEach(() => {
  printed = [];
  const print = (...texts: unknown[]) => void printed.push(format(...texts));
  for (const name of ['log', 'warn'] as const) jest.spyOn(console, name).mockImplementation(print);
});
afterEach(async () => {
  for (const close of toClose.splice(0).reverse()) await close();
  jest.restoreAllMocks();
  await redis.command('flushall');
});
afterAll(() => Promise.all([redis, postgres].map((server) => server?.stop())));

const example = (guide: string, text: string): Block => blockWith(`docs/guide/${guide}.md`, text);

/** Returns replacements that point the example's URLs at the test servers, with a longer timeout for busy machines. */
function stores({ text }: Block): Record<string, string> {
  const withLongTimeout = (url: string) => `url: '${url}', commandTimeout: '1m'`;
  const here = {
    "'redis://localhost:6379'": `{ ${withLongTimeout(redis.url)} }`,
    "url: 'postgres://user:password@db/app'": withLongTimeout(postgres.url),
    "const url = 'postgres://user:password@db/app'": `const url = '${postgres.url}'`,
    '{ url, strategy': "{ url, commandTimeout: '1m', strategy",
  };
  return Object.fromEntries(Object.entries(here).filter(([address]) => text.includes(address)));
}

/** Runs a block against the test servers. */
const load = (block: Block, replace: Record<string, string> = {}, options: object = {}) =>
  run(block, { ...options, replace: { ...stores(block), ...replace } });

/** Creates a `LockModule` with its own backend, as if each application were a separate process. */
const locked = (options: LockModuleOptions = {}) =>
  LockModule.forRoot({ backend: redisBackend({ url: redis.url, commandTimeout: '1m' }), ...options });

function service(): LockService {
  const locks = new LockService({ backend: redisBackend({ url: redis.url, commandTimeout: '1m' }) });
  toClose.push(() => locks.close());
  return locks;
}

/** Returns the keys that `calls` acquires, without the prefix. */
async function keysOf(calls: () => Promise<unknown>): Promise<string[]> {
  const keys: string[] = [];
  const note = (event: unknown) => void keys.push((event as LockEvent).key.replace('nestlock:', ''));
  subscribe('nestlock:acquire', note);
  try {
    await calls();
    return keys;
  } finally {
    unsubscribe('nestlock:acquire', note);
  }
}

/** Boots an application with Redis locks, and returns its instance of the provider. */
async function provided(type: Type, options?: LockModuleOptions): Promise<any> {
  const app = await boot({ imports: [locked(options)], providers: [type] });
  return app.get(type);
}

/** Starts an HTTP server that responds to every request with `text`. Returns its URL. */
async function serveText(text: string): Promise<string> {
  const server = createServer((_, response) => response.end(text));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  toClose.push(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it('cron.md: of two instances, one runs the tick, and a manual call runs too', async () => {
  const works = { 'async send() {}': "async send() { console.log('works'); }" };
  const start = async () => provided((await load(example('cron', 'ReportJob'), works)).ReportJob);
  const jobs = [await start(), await start()];
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
  await Promise.all(jobs.map((job) => job.send()));
  await jobs[1].send();
  expect(printed).toEqual(['works']);
  now.mockReturnValue(Date.UTC(2027, 0, 4, 3, 6));
  await until('the manual run', async () => (await jobs[1].send(), printed.length === 2), 30_000);
});

it('cron.md: an instance that boots before 05:00 catches up the tick of the day before', async () => {
  const { BillingJob } = await load(example('cron', 'BillingJob'));
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 23, 0));
  await (await provided(BillingJob)).bill();
  now.mockReturnValue(Date.UTC(2027, 0, 6, 4, 59, 59));
  await boot({ imports: [ScheduleModule.forRoot(), locked()], providers: [BillingJob] });
  await until('the catch-up', () => printed.length > 1, 60_000);
  expect(printed).toEqual(['Billing 2027-01-04T23:00:00.000Z', 'Billing 2027-01-05T23:00:00.000Z']);
});

it("cron.md: a manual run needs the job's lock, and does not count as a tick", async () => {
  const works = { 'async export() {}': 'async export() { console.log(this.locks.current().keys.join()); }' };
  const job = await provided((await load(example('cron', 'ExportJob'), works)).ExportJob);
  jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
  await job.runNow();
  await job.onTick();
  expect(printed).toEqual(['export', 'export']);
});

it("nestjs-locks.md: the store is registered, and excludes nestlock's locks", async () => {
  const { AppModule } = await load(
    example('nestjs-locks', 'lockStore'),
    {},
    { modules: { '@nestjs/locks': nestjsLocks } },
  );
  const { source } = (await boot(AppModule)).get(nestjsLocks.LocksStorage);
  expect(await source!.acquire('report', 'owner', 600_000)).toMatchObject({ acquired: true });
  expect(await service().tryAcquire('report')).toBeNull();
});

it('handlers.md: two instances lose no update behind the transaction interceptor', async () => {
  const source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  toClose.push(() => source.destroy());
  await source.query('CREATE TABLE stock AS SELECT 20 AS items');
  const reserve = `async reserve(@Param('id') id: string, @Req() { tx }: any) {
    const [{ items }] = await tx.query('SELECT items FROM stock');
    await tx.query('UPDATE stock SET items = $1', [items - 1]);
  }`;
  const replace = { "async reserve(@Param('id') id: string) {}": reserve, 'Post, Use': 'Post, Req, Use' };
  const { StockController } = await load(example('handlers', 'StockController'), replace);
  const providers = [{ provide: DataSource, useValue: source }];
  const start = () => serve({ imports: [locked({ waitTimeout: '1m' })], controllers: [StockController], providers });
  const instances = [await start(), await start()];
  const buy = (_: unknown, i: number) => fetch(`${instances[i % 2]!.url}/stock/7/reservations`, { method: 'POST' });
  await Promise.all(Array.from({ length: 20 }, buy));
  expect(await source.query('SELECT items FROM stock')).toEqual([{ items: 0 }]);
});

it('handlers.md: a ts-rest handler runs under the lock of its seat', async () => {
  const reserve = async (seat: string) => ({ seat, keys: app.get(LockService).current()?.keys });
  const { SeatsController } = await load(example('handlers', 'TsRestHandler'), {}, { context: { reserve } });
  const { app, url } = await serve({ imports: [locked({ waitTimeout: 0 })], controllers: [SeatsController] });
  const post = (seat: string) => fetch(`${url}/seats/${seat}`, { method: 'POST' });
  expect(await (await post('7')).json()).toEqual({ seat: '7', keys: ['seat:7'] });
  await service().acquire('seat:8', { onShutdown: 'release' });
  expect((await post('8')).status).toBe(423);
});

describe('decorator.md', () => {
  it('each method locks what it names', async () => {
    const { OrderService } = await load(example('decorator', 'OrderService'));
    const orders = await provided(OrderService, { waitTimeout: 0 });
    const calls = async () => {
      await orders.ship('7');
      await orders.transfer({ id: 'b' }, { id: 'a' }, 5);
      await orders.print('8');
      expect(await orders.prices()).toEqual([1, 2, 3]);
    };
    expect(await keysOf(calls)).toEqual(['order:7', 'account:a', 'account:b', 'invoice-printer', 'price-list']);
    await service().run('price-list', async () => expect(await orders.prices()).toEqual([]));
  });

  it('a method knows its lock', async () => {
    const { ReportService } = await load(example('decorator', 'ReportService'), {
      'https://reports.example': await serveText('the report'),
    });
    const reports = await provided(ReportService);
    expect(await reports.build('7')).toBe('the report');
  });
});

describe('errors.md', () => {
  it('work that fails after its lock was lost is told apart', async () => {
    const backend = new TestLockBackend();
    const locks = new LockService({ backend });
    const work = async (end: unknown) => {
      backend.lose('report:7');
      if (end) throw new Error('aborted');
    };
    await load(example('errors', 'was lost'), {}, { context: { locks, work } });
    expect(printed).toEqual([expect.stringMatching(/^report:7 was lost \(stolen\)\. Its work returned undefined$/)]);
  });

  @Controller('shop')
  class Shop {
    @Get()
    @DistributedLock('shop', { waitTimeout: 0 })
    async open() {}
  }

  /** Returns the HTTP response that a client gets while the lock `shop` is held. */
  async function busyResponse(options?: BootOptions): Promise<Response> {
    const imports = [LockModule.forRoot({ backend: memoryBackend() })];
    const { app, url } = await serve({ imports, controllers: [Shop] }, options);
    await app.get(LockService).acquire('shop', { onShutdown: 'release' });
    return fetch(`${url}/shop`);
  }

  it('clients get the documented answer', async () => {
    const response = await busyResponse();
    const [block] = readPage('docs/guide/errors.md').blocks.filter(({ lang }) => lang === 'json');
    expect(await response.json()).toEqual(JSON.parse(block!.text));
    expect(response.headers.get('retry-after')).not.toBeNull();
  });

  it('or that of a filter', async () => {
    const { BusyFilter } = await load(example('errors', 'BusyFilter'));
    const response = await busyResponse({ prepare: (app) => app.useGlobalFilters(new BusyFilter()) });
    expect([response.status, await response.json()]).toEqual([202, { retryIn: 5, waited: expect.any(Number) }]);
  });

  it('a catch-all filter hides the status, unless LockExceptionFilter follows it', async () => {
    const { useFilters } = await load(example('errors', 'useFilters'));
    const catchAll: ExceptionFilter = { catch: (_, host) => host.switchToHttp().getResponse().status(500).end() };
    const alone = await busyResponse({ prepare: (app) => app.useGlobalFilters(catchAll) });
    const followed = await busyResponse({ prepare: (app) => useFilters(app, catchAll) });
    expect([alone.status, followed.status]).toEqual([500, 423]);
  });

  it('a GraphQL client receives the documented error while the lock is busy', async () => {
    const { SeatsResolver } = await load(example('errors', 'SeatsResolver'));
    Query(() => Boolean, { name: 'ping' })(SeatsResolver.prototype, 'ping', { value: () => true }); // a schema needs a query
    const graphql = GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true });
    const imports = [LockTestingModule.forRoot({ waitTimeout: 0 }), graphql];
    const { app } = await serve({ imports, providers: [SeatsResolver] });
    await app.get(TestLockBackend).holdElsewhere('seat:8');
    const reserve = async (id: string): Promise<unknown> =>
      (
        await request(app.getHttpServer())
          .post('/graphql')
          .send({ query: `mutation { reserve(id: "${id}") }` })
      ).body;
    expect(await reserve('7')).toEqual({ data: { reserve: true } });
    const [, block] = readPage('docs/guide/errors.md').blocks.filter(({ lang }) => lang === 'json');
    expect(await reserve('8')).toMatchObject(JSON.parse(block!.text));
  });

  it('a gateway answers, and says that it is busy', async () => {
    const { SeatsGateway } = await load(example('errors', 'SeatsGateway'));
    const imports = [LockTestingModule.forRoot({ waitTimeout: 0 })];
    const { app, url } = await serve({ imports, providers: [SeatsGateway] });
    const socket = io(url, { transports: ['websocket'] });
    toClose.push(() => socket.close());
    const answer = (event: string) => new Promise((resolve) => socket.once(event, resolve));
    const reserved = answer('reserved');
    socket.emit('reserve', { id: '7' });
    expect(await reserved).toBe('7');
    await app.get(TestLockBackend).holdElsewhere('event:7');
    const refused = answer('exception');
    socket.emit('reserve', { id: '7' });
    expect(await refused).toMatchObject({ code: 'LOCK_TIMEOUT' });
  });
});

describe('graceful-shutdown.md', () => {
  it('main.ts listens, and hears signals', async () => {
    const create = jest.spyOn(NestFactory, 'create');
    const listeners = process.listenerCount('SIGTERM');
    @Module({ imports: [locked()] })
    class AppModule {}
    await load(
      example('graceful-shutdown', 'bootstrap'),
      { 'process.env.PORT ?? 3000': "0, '127.0.0.1'" },
      { modules: { './app.module.js': { AppModule } } },
    );
    const app = await create.mock.results[0]!.value;
    toClose.push(() => app.close());
    await until('it listens', () => app.getHttpServer().listening);
    expect(process.listenerCount('SIGTERM')).toBeGreaterThan(listeners);
  });

  it('connections are closed after a signal', async () => {
    const { closeConnections } = await load(example('graceful-shutdown', 'closeConnections'));
    const { url } = await serve({}, { prepare: closeConnections });
    const connection = () =>
      new Promise((resolve, reject) => {
        get(url, { headers: { Connection: 'keep-alive' } }, (response) =>
          resolve(response.resume().headers.connection),
        ).on('error', reject);
      });
    expect(await connection()).toBe('keep-alive');
    process.emit('SIGTERM');
    expect(await connection()).toBe('close');
  });
});

it('keys.md: an order locks its products', async () => {
  const { OrderService } = await load(example('keys', 'OrderService'));
  const orders = await provided(OrderService);
  const items = ['a', 'b'].map((productId) => ({ productId, quantity: 1 }));
  expect(await keysOf(() => orders.reserve({ id: '7', items }))).toEqual(['product:a', 'product:b']);
});

it('keys.md: any URL can be locked by its hash', async () => {
  const { Crawler } = await load(example('keys', 'Crawler'));
  const crawler = await provided(Crawler);
  const url = `/items?page=null#${'x'.repeat(2_000)}`;
  expect(await keysOf(() => crawler.crawl(url))).toEqual([expect.stringMatching(/^crawl:[\da-f]{64}$/)]);
});

describe('leadership.md', () => {
  it('one instance does the work, and the other one takes over when it ends', async () => {
    const sent: unknown[] = [];
    const { MailRelay } = await load(example('leadership', 'MailRelay'), { 'sleep(1_000': 'sleep(5' });
    const sendNext = async function (this: unknown) {
      sent.push(this);
    };
    Object.assign(MailRelay.prototype as object, { sendNext });
    const apps = [];
    for (let i = 0; i < 2; i++) apps.push(await boot({ imports: [locked()], providers: [MailRelay] }));
    const relays = apps.map((app) => app.get<unknown>(MailRelay));
    await until('some mails', () => sent.length > 5);
    expect(new Set(sent).size).toBe(1);
    const leader = relays.indexOf(sent[0]);
    await apps[leader]!.close();
    await until('the other', () => sent.at(-1) === relays[1 - leader]);
  });

  it('the health check finds one leader', async () => {
    const { HealthController } = await load(example('leadership', 'HealthController'));
    const urls: string[] = [];
    for (let i = 0; i < 2; i++) urls.push((await serve({ imports: [locked()], controllers: [HealthController] })).url);
    const leaders = () => Promise.all(urls.map(async (url) => (await fetch(`${url}/health/leader`)).json()));
    await until('a leader', async () => JSON.stringify(await leaders()).includes('true'));
    expect(await leaders()).toEqual(expect.arrayContaining([{ isLeader: true }, { isLeader: false }]));
  });
});

it('sql.md: locks are in the table that the migration has created', async () => {
  const { LockTable1700000000000: LockTable } = await load(blockWith('docs/sql.md', 'LockTable'));
  const dataSource = new DataSource({ type: 'postgres', url: postgres.url, migrations: [LockTable] });
  toClose.push(() => dataSource.destroy());
  await (await dataSource.initialize()).runMigrations();
  const table = 'nestlock.nestlock';
  const backend = postgresBackend({ url: postgres.url, table, createTable: false, commandTimeout: '1m' });
  const locks = new LockService({ backend });
  toClose.push(() => locks.close());
  await locks.run('k', async () =>
    expect(await postgres.query('SELECT * FROM nestlock.nestlock WHERE holder IS NOT NULL')).toHaveLength(1),
  );
  await dataSource.undoLastMigration();
});

it('one-machine.md: the cluster has four workers, replaces one that crashes, and ends after them', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-cluster-'));
  toClose.push(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'cluster.js'), codeOf(example('one-machine', 'cluster.fork')));
  writeFileSync(join(folder, 'main.js'), 'console.log(process.pid); setInterval(() => undefined, 1_000);');
  const primary = spawn(process.execPath, [join(folder, 'cluster.js')], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = new Promise((resolve) => primary.once('close', resolve));
  toClose.push(() => primary.kill('SIGKILL') && ended);
  const workers: number[] = [];
  createInterface(primary.stdout).on('line', (pid) => workers.push(Number(pid)));
  await until('four workers', () => workers.length === 4);
  process.kill(workers[0]!, 'SIGKILL');
  await until('a fifth', () => workers.length === 5);
  primary.kill('SIGTERM');
  expect(await ended).toBe(0);
});

describe('service.md', () => {
  const work = async () => 'done';

  it.each(['tryRun', 'locks.once', "mode: 'shared'", 'locks.detach'])('%s', async (text) => {
    const locks = service();
    await load(example('service', text), {}, { context: { locks, work } });
    expect(printed).toEqual(text === 'tryRun' ? ['done'] : []);
    for await (const { key } of locks.list()) throw new Error(`${key} is still held`);
  });

  it('who holds a lock, and how to end it', async () => {
    const lock = await service().acquire('report:7', { label: 'somebody' });
    const locks = service();
    await load(example('service', 'locks.inspect'), {}, { context: { locks } });
    expect(printed).toEqual([
      expect.stringMatching(/^somebody \(exclusive\) for another \d+ ms$/),
      '0 waiting',
      'report:7 somebody',
    ]);
    await locks.run('report:7', () => undefined, { waitTimeout: 0 });
    await lock.release();
  });
});

describe('set-up.md and events.md', () => {
  it.each(["prefix: 'shop:'", 'useFactory', "instance: 'ledger'"])('boots with %s', async (text) => {
    process.env['REDIS_URL'] = redis.url;
    const { AppModule, AccountService } = await load(example('set-up', text));
    const app = await boot({ imports: [AppModule], providers: AccountService ? [AccountService] : [] });
    expect(await app.get(LockService).run('k', (lock) => lock.held)).toBe(true);
    if (AccountService) expect(await keysOf(() => app.get<any>(AccountService).close('7'))).toEqual(['account:7']);
  });

  it('events can be logged', async () => {
    toClose.push(recordSubscriptions());
    await load(example('events', 'subscribe('));
    await service().run('k', () => undefined);
    expect(printed).toEqual([expect.stringMatching(/^nestlock:k \(exclusive\) after [\d.]+ ms$/)]);
  });

  it('the banner of a bundle is text', async () => {
    // test/package/with-drivers.test.ts builds real bundles with this banner.
    await load(example('set-up', 'const banner'));
  });
});

describe('transactions.md', () => {
  class Account {
    id!: string;
    balance!: number;
  }
  const columns = { id: { type: String, primary: true }, balance: { type: Number } } as const;
  const entity = new EntitySchema({ name: 'account', target: Account, columns });
  const backend = () => postgresBackend({ url: postgres.url, strategy: 'transaction', commandTimeout: '1m' });
  let dataSource: DataSource;

  beforeEach(async () => {
    dataSource = new DataSource({ type: 'postgres', url: postgres.url, entities: [entity], synchronize: true });
    await dataSource.initialize();
    toClose.push(() => dataSource.destroy());
    await dataSource.manager.save(Account, { id: '7', balance: 100 });
  });
  const balance = async () => (await dataSource.manager.findOneByOrFail(Account, { id: '7' })).balance;

  /** A minimal fake of Prisma's client. test/backends/sql/orms.test.ts uses the real client. */
  const prisma = {
    $transaction: (work: (tx: object) => Promise<unknown>) =>
      dataSource.transaction((manager) =>
        work({
          $queryRawUnsafe: (sql: string, ...values: unknown[]) => manager.query(sql, values),
          $executeRawUnsafe: async (sql: string, ...values: unknown[]) => void (await manager.query(sql, values)),
          account: {
            findUniqueOrThrow: ({ where }: any) => manager.findOneByOrFail(Account, where),
            update: ({ where, data }: any) => manager.update(Account, where, data),
          },
        }),
      ),
  };

  it.each([
    ['findOneByOrFail', 92],
    ['prisma.$transaction', 92],
    ['{ done }', 99], // this example runs only one of the eight calls
  ])('%s: no update is lost', async (text, expected) => {
    const locks = new LockService({ backend: backend() });
    toClose.push(() => locks.close());
    const spend = (amount: number) =>
      load(example('transactions', text), {}, { context: { locks, dataSource, prisma, Account, id: '7', amount } });
    const openConnection = () => dataSource.query('SELECT pg_sleep(0.1)');
    await Promise.all(Array.from({ length: 8 }, openConnection)); // opens the pool's connections, so that the calls below really overlap
    await Promise.all([1, 1, 1, 1, 1, 1, 1, 1].map(spend));
    expect(await balance()).toBe(expected);
  });

  it('lock and data are one transaction', async () => {
    const { lockModule } = await load(example('transactions', 'inject: [TransactionHost]'));
    const { AccountService } = await load(example('transactions', '@Transactional()'));
    const source = { provide: DataSource, useValue: dataSource };
    @Module({ providers: [source], exports: [source] })
    class Database {}
    const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
    const plugins = [new ClsPluginTransactional({ imports: [Database], adapter })];
    const app = await boot({
      imports: [ClsModule.forRoot({ global: true, plugins }), lockModule],
      providers: [AccountService],
    });
    expect(await keysOf(() => app.get<any>(AccountService).withdraw('7', 5))).toEqual(['account:7']);
    expect(app.get(TransactionHost).isTransactionActive()).toBe(false);
  });
});

describe('testing.md', () => {
  const blocks = readPage('docs/guide/testing.md').blocks.filter(({ lang }) => lang === 'ts');
  const { TicketService } = runSync(example('testing', 'class TicketService'));
  // Each code block of the guide is itself a test file, so running the block declares its tests.
  for (const block of nonEmpty(blocks, 'a ts block'))
    describe(`line ${block.line}`, () => void runSync(block, { context: { TicketService } }));
});

expectAllToHaveRun(
  ...[
    'cron',
    'decorator',
    'errors',
    'events',
    'graceful-shutdown',
    'handlers',
    'keys',
    'leadership',
    'nestjs-locks',
    'one-machine',
    'service',
  ],
  ...['set-up', 'testing', 'transactions'],
);
