import { Test } from '@nestjs/testing';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import { MongoClient } from 'mongodb';
import mongoose, { type Connection } from 'mongoose';
import { LockModule, LockService } from 'nestlock';
import { mongoBackend, type MongoBackendOptions, type MongoConnection } from 'nestlock/mongodb';
import { type MongoServer, startMongo } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { freePort, HOST } from '../../support/servers/ports';
import { until, untilRenewed } from '../../support/servers/until';
import { closeLater, documentsOf, failCommands, LONG, serviceOn } from './support';

whereMongoRuns(describe)("the application's connection", () => {
  let server: MongoServer;

  beforeAll(async () => {
    server = await startMongo();
  });
  afterAll(() => server?.stop());

  const client = (query = ''): MongoClient => closeLater(new MongoClient(server.url + query));
  const connection = (options = {}): Connection => closeLater(mongoose.createConnection(server.url, options));
  const ormConnection = (own: MongoClient) => ({ getClient: () => own, getDb: () => own.db('orm') });

  test.each<[string, string, () => MongoConnection | Promise<MongoConnection>]>([
    ['a connected MongoClient', 'app', () => client().connect()],
    ['a MongoClient that has not connected', 'app', () => client()],
    ['a client that returns BSON classes', 'app', () => client('&promoteValues=false&raw=true')],
    ['a Db', 'other', () => client().db('other')],
    ['a Mongoose connection', 'app', () => connection().asPromise()],
    ['a Mongoose connection that is still connecting, with dbName', 'named', () => connection({ dbName: 'named' })],
    ["an object with the methods of MikroORM's connection", 'orm', () => ormConnection(client())],
    ['the result of useDb()', 'tenant', async () => (await connection().asPromise()).useDb('tenant')],
  ])('%s keeps its locks in the database "%s"', async (key, database, create) => {
    const warn = jest.fn();
    const locks = serviceOn({ connection: await create() }, { warn });
    await locks.open();
    const rival = serviceOn({ url: server.url.replace('/app', `/${database}`) });
    await locks.run(key, async () => expect(await rival.tryAcquire(key)).toBeNull());
    expect(await rival.run(key, () => true)).toBe(true);
    expect(warn).not.toHaveBeenCalled();
  });

  const urlWith = (database: string): string => server.url.replace('/app', `/${database}`);

  test.each<[string, () => MongoBackendOptions]>([
    ['a URL', () => ({ url: urlWith('') })],
    ['a URL with an empty dbName', () => ({ url: urlWith(''), options: { dbName: '' } })],
    ['a URL whose parameter ends with "/test"', () => ({ url: `${urlWith('')}&appName=shop/test` })],
    ['a MongoClient', () => ({ connection: new MongoClient(urlWith('')) })],
  ])('%s without a database is refused at the boot, and at the first call', async (_, create) => {
    const refusal = { code: 'LOCK_CONFIG', message: expect.stringMatching(/^The MongoDB settings name no database/) };
    await expect(serviceOn(create()).open()).rejects.toMatchObject(refusal);
    await expect(serviceOn(create()).acquire('k')).rejects.toMatchObject(refusal);
  });

  test.each<[string, () => MongoBackendOptions]>([
    ['a URL that names it', () => ({ url: urlWith('test') })],
    ['a MongoClient whose URL names it', () => ({ connection: new MongoClient(urlWith('test')) })],
    ['dbName beside a URL', () => ({ url: urlWith(''), options: { dbName: 'test' } })],
    ['dbName beside a MongoClient', () => ({ connection: new MongoClient(urlWith('')), options: { dbName: 'test' } })],
    ['a Db', () => ({ connection: new MongoClient(urlWith('')).db('test') })],
  ])('the database "test" is accepted from %s', async (key, create) => {
    const warn = jest.fn();
    const locks = serviceOn(create(), { warn });
    await locks.open();
    const rival = serviceOn({ url: urlWith('test') });
    await locks.run(key, async () => expect(await rival.tryAcquire(key)).toBeNull());
    expect(warn).not.toHaveBeenCalled();
  });

  test('the boot does not wait for a Mongoose connection whose server is down', async () => {
    const url = `mongodb://${HOST}:${await freePort()}/app`;
    const lazy = mongoose.createConnection(url, { serverSelectionTimeoutMS: LONG }).on('error', () => undefined);
    closeLater(lazy.getClient());
    lazy.asPromise().catch(() => undefined);
    const warn = jest.fn();
    await serviceOn({ connection: lazy, options: { serverSelectionTimeoutMS: 100 } }, { warn }).open();
    expect(warn).toHaveBeenCalledWith(expect.stringMatching(/not available yet .*ECONNREFUSED/));
  });

  test('locks work if a new connection needs 3 s', async () => {
    const handshakes = ['hello', 'isMaster'];
    await failCommands(server, {
      appName: 'slow',
      failCommands: handshakes,
      blockConnection: true,
      blockTimeMS: 3_000,
    });
    const locks = serviceOn({ url: `${server.url}&appName=slow`, commandTimeout: 25_000 }, { warn: () => undefined });
    expect(await until('a lock', () => locks.run('slow', () => true))).toBe(true);
  });

  test('a Mongoose connection that is opened after the boot is used from then on', async () => {
    const [unopened, warn] = [closeLater(mongoose.createConnection()), jest.fn()];
    const locks = serviceOn({ connection: unopened }, { warn });
    await locks.open();
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('the Mongoose connection has not been opened'));
    const running = locks.run('late', () => true);
    await unopened.openUri(server.url);
    expect(await running).toBe(true);
  });

  test('a lock is acquired, renewed and released while the pool is full', async () => {
    const own = client('&maxPoolSize=1');
    const locks = serviceOn({ connection: own }, { ttl: 15_000 });
    let isBlocked = true;
    const blocked = own.db('admin').command({ sleep: 1, lock: 'none', millis: LONG });
    void blocked.catch(() => undefined).then(() => (isBlocked = false));
    await until('a blocked query', () => hasOperation({ 'command.sleep': 1 }));
    await locks.run('full', untilRenewed);
    expect(isBlocked).toBe(true);
    const { inprog } = await server.command({ currentOp: 1, 'command.sleep': 1 });
    await server.command({ killOp: 1, op: inprog[0].opid });
  });

  test("closing the backend closes its own connections, and leaves the application's client open", async () => {
    const own = await client('&appName=closing').connect();
    const locks = serviceOn({ connection: own, options: { appName: 'locks' } });
    await locks.run('closing', () => undefined);
    expect(await hasOperation({ appName: 'locks' })).toBe(true);
    await locks.close();
    await until('closed connections', async () => !(await hasOperation({ appName: 'locks' })));
    expect(await own.db().command({ ping: 1 })).toMatchObject({ ok: 1 });
  });

  test.each(['before', 'after'])(
    'a lock is released at shutdown if LockModule is imported %s MongooseModule',
    async (order) => {
      const imports = [
        LockModule.forRootAsync({
          inject: [getConnectionToken()],
          useFactory: (injected: Connection) => ({ backend: mongoBackend(injected), ttl: LONG, shutdownTimeout: LONG }),
        }),
        MongooseModule.forRoot(server.url),
      ];
      const app = await Test.createTestingModule({
        imports: order === 'before' ? imports : imports.reverse(),
      }).compile();
      await app.init();
      const injected = app.get<Connection>(getConnectionToken());
      const [locks, _id] = [app.get(LockService), `lease:nestlock:${order}`];
      let closing: Promise<void> | undefined;
      await locks.run(order, async () => {
        closing = app.close();
        // With one of the two import orders, Nest closes the Mongoose connection while the lock is still held.
        await injected.close();
        expect(await documentsOf(server).findOne({ _id })).toMatchObject({ holder: expect.any(String) });
      });
      await closing;
      expect(await documentsOf(server).findOne({ _id })).toMatchObject({ holder: null, expiresAt: 0 });
    },
  );

  async function hasOperation(filter: object): Promise<boolean> {
    return (await server.command({ currentOp: 1, $all: true, ...filter }))['inprog'].length > 0;
  }
});
