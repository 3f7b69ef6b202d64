// Runs the examples of the guides about errors and operations.
import { once } from 'node:events';
import { get, type ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { ApolloDriver } from '@nestjs/apollo';
import { Controller, type ExceptionFilter, Get, type INestApplication, ParseIntPipe, UseFilters } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { GraphQLModule, Query } from '@nestjs/graphql';
import { MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { DistributedLock, LockExceptionFilter, LockLostError, LockModule, LockService, memoryBackend } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { io } from 'socket.io-client';
import request from 'supertest';
import { DataSource } from 'typeorm';
import { type BootOptions, boot, serve } from '../nest/support';
import { until } from '../support/servers/until';
import * as nestjsLocks from './context/nestjs-locks';
import { load, locked, postgres, printed, service, toClose } from './examples';
import { blockWith, readPage, example } from './pages';
import { expectAllToHaveRun } from './run';
import { recordSubscriptions } from './subscriptions';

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

describe('errors.md', () => {
  it('work that fails after its lock was lost is told apart', async () => {
    const backend = new TestLockBackend();
    const locks = new LockService({ backend });
    const call = locks.run('report:7', async (lock) => {
      try {
        backend.lose('report:7');
        await Promise.reject(new Error('aborted'));
      } catch (error) {
        lock.assertHeld();
        throw error;
      }
    });

    const error = (await call.catch((error: unknown) => error)) as LockLostError;
    expect(error).toBeInstanceOf(LockLostError);
    expect([error.key, error.reason, error.result]).toEqual(['report:7', 'stolen', undefined]);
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
    expect([response.status, await response.json()]).toEqual([429, { retryIn: 5, waited: expect.any(Number) }]);
  });

  it('a catch-all filter hides the status, unless LockExceptionFilter follows it', async () => {
    const catchAll: ExceptionFilter = { catch: (_, host) => host.switchToHttp().getResponse().status(500).end() };
    const alone = await busyResponse({ prepare: (app) => app.useGlobalFilters(catchAll) });
    const followed = await busyResponse({
      prepare: (app) => app.useGlobalFilters(catchAll, new LockExceptionFilter(app.get(HttpAdapterHost))),
    });
    expect([alone.status, followed.status]).toEqual([500, 423]);
  });

  it('a GraphQL client receives the documented error while the lock is busy', async () => {
    const { DevicesResolver } = await load(example('errors', 'DevicesResolver'));
    Query(() => Boolean, { name: 'ping' })(DevicesResolver.prototype, 'ping', { value: () => true }); // a schema needs a query
    const graphql = GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true });
    const imports = [LockTestingModule.forRoot({ waitTimeout: 0 }), graphql];
    const { app } = await serve({ imports, providers: [DevicesResolver] });
    await app.get(TestLockBackend).holdElsewhere('device:8');
    const restart = async (id: string): Promise<unknown> =>
      (
        await request(app.getHttpServer())
          .post('/graphql')
          .send({ query: `mutation { restart(id: "${id}") }` })
      ).body;
    expect(await restart('7')).toEqual({ data: { restart: true } });
    const error = { message: 'The resource is busy. Try again later.', extensions: { code: 'LOCK_TIMEOUT' } };
    expect(await restart('8')).toMatchObject({ errors: [error] });
  });

  it('a gateway answers, and says that it is busy', async () => {
    @WebSocketGateway()
    @UseFilters(LockExceptionFilter)
    class DevicesGateway {
      @SubscribeMessage('restart')
      @DistributedLock('device:{id}')
      async restart(@MessageBody('id', ParseIntPipe) id: number) {
        return { event: 'restarted', data: id };
      }
    }

    const imports = [LockTestingModule.forRoot({ waitTimeout: 0 })];
    const { app, url } = await serve({ imports, providers: [DevicesGateway] });
    const socket = io(url, { transports: ['websocket'] });
    toClose.push(() => socket.close());
    const answer = (event: string) => new Promise((resolve) => socket.once(event, resolve));
    const restarted = answer('restarted');
    socket.emit('restart', { id: '7' });
    expect(await restarted).toBe(7);
    await app.get(TestLockBackend).holdElsewhere('device:7');
    const refused = answer('exception');
    socket.emit('restart', { id: '7' });
    expect(await refused).toMatchObject({ code: 'LOCK_TIMEOUT' });
  });
});

it('limits.md: keep-alive connections are closed after a signal', async () => {
  function closeConnections(app: INestApplication) {
    let isClosing = false;
    process.once('SIGTERM', () => {
      isClosing = true;
      app.getHttpServer().keepAliveTimeout = 1_000; // for the requests in progress
    });

    app.use((_: unknown, response: ServerResponse, next: () => void) => {
      if (isClosing) response.setHeader('Connection', 'close');
      next();
    });
  }

  const { app, url } = await serve({}, { prepare: closeConnections });
  const connection = () =>
    new Promise((resolve, reject) => {
      get(url, { headers: { Connection: 'keep-alive' } }, (response) =>
        resolve(response.resume().headers.connection),
      ).on('error', reject);
    });
  expect(await connection()).toBe('keep-alive');
  process.emit('SIGTERM');
  expect(await connection()).toBe('close');
  expect(app.getHttpServer().keepAliveTimeout).toBe(1_000);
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

  it.each([
    { limit: '600_000', stepMs: 200, first: 'the step' },
    { limit: '1', stepMs: 600_000, first: 'the hook' },
  ])('with a limit of $limit ms in onModuleDestroy, $first ends first', async ({ limit, stepMs, first }) => {
    const { HealthController } = await load(example('leadership', 'HealthController'), { '2_000': limit });
    const ended: string[] = [];
    const testEnd = new AbortController();
    HealthController.prototype.work = async (signal: AbortSignal) => {
      await once(signal, 'abort');
      await sleep(stepMs, undefined, { signal: testEnd.signal }).catch(() => undefined);
      ended.push('the step');
    };
    const controller = (await boot({ imports: [locked()], controllers: [HealthController] })).get(HealthController);
    await until('the leadership', () => controller.leader().isLeader);

    await controller.onModuleDestroy();
    ended.push('the hook');
    testEnd.abort();

    expect(ended[0]).toBe(first);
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

it('events.md: events can be logged', async () => {
  toClose.push(recordSubscriptions());
  await load(example('events', 'subscribe('));
  await service().run('k', () => undefined);
  expect(printed).toEqual([expect.stringMatching(/^nestlock:k \(exclusive\) after [\d.]+ ms$/)]);
});

expectAllToHaveRun('errors', 'events', 'leadership', 'nestjs-locks');
