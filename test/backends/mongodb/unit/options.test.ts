import { inspect } from 'node:util';
import { MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { DataSource } from 'typeorm';
import { mongoBackend } from '../../../../lib/backends/mongodb';
import { createClient } from '../../../../lib/backends/mongodb/client';
import { LockConfigError } from '../../../../lib/core/errors';

// No client in this file connects.
const URL = 'mongodb://localhost/app';
function clientFor(target: string | object, options?: object) {
  const link = createClient({ target, options, collection: 'nestlock', commandTimeout: 25_000 });
  return [link.client, link.db()!] as const;
}

test("the application's client is refused if its driver is older than version 6", () => {
  const client = new MongoClient(URL);
  const options = { ...client.options, metadata: { driver: { name: 'nodejs', version: '5.9.2' } } };
  Object.defineProperty(client, 'options', { value: options });
  expect(() => clientFor(client)).toThrow('needs mongodb 6 or newer, but the connection uses 5.9.2');
});

describe('invalid arguments', () => {
  test.each<[string, unknown, RegExp]>([
    ['an unset variable', undefined, /"url" to be a URL such as "mongodb:\/\/localhost\/app".*undefined/],
    ['another scheme', 'redis://user:hunter2@localhost', /to be a URL such as/],
    ['an unset host', 'mongodb://user:hunter2@undefined/app', /Is an environment variable unset/],
    ['a password with a slash', 'mongodb://user:hunter2/x@localhost/app', /must be encoded/],
    ['no source', {}, /"connection" or "url", got neither/],
    ['two sources', { url: URL, connection: new MongoClient(URL) }, /"connection" or "url", got both/],
    ['a misspelt option', { uri: URL }, /Unknown option "uri"/],
    ['a collection as connection', { connection: new MongoClient(URL).db().collection('c') }, /a MongoClient or a Db/],
    ['the Mongoose module', mongoose, /Mongoose Connection/],
    ['a DataSource', new DataSource({ type: 'mongodb', url: URL }), /with TypeORM, pass the URL/],
    ['the MikroORM instance', { em: {} }, /orm\.em\.getConnection\(\)/],
    ['a promise of a connection', Promise.resolve(), /promise/i],
    ...['', 'a$b', 'system.locks', 'a..b', 'a.', 7].map((collection): [string, unknown, RegExp] => [
      `the collection ${JSON.stringify(collection)}`,
      { url: URL, collection },
      /a valid collection name/,
    ]),
  ])('%s is rejected with advice, and without the password', (_, target, message) => {
    const create = (): unknown => mongoBackend(target as string);
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(message);
    expect(create).not.toThrow('hunter2');
  });

  test.each([
    'mongodb://user:hunter2@localhost:port/app',
    'mongodb://user:hunter2@localhost/app?unknown=1',
    'mongodb://user:hunter2:x@localhost/app',
    'mongodb+srv://user:hunter2@a.invalid,b.invalid/app',
  ])('the boot fails without the password if the driver rejects %s', async (url) => {
    const error: unknown = await mongoBackend(url).open!().catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(LockConfigError);
    expect(inspect(error)).toMatch(/The MongoDB driver rejected the URL/);
    expect(inspect(error)).not.toContain('hunter2');
  });
});

test('the boot fails for the connection of another database', async () => {
  await expect(mongoBackend({ getClient: () => ({}) }).open!()).rejects.toThrow(
    /"connection" to be a Mongoose Connection/,
  );
});

describe("the backend's client", () => {
  test('receives the module "os", which the driver cannot import under Jest', () => {
    const { runtimeAdapters } = clientFor(URL)[0].options as { runtimeAdapters?: { os?: { arch(): string } } };
    const acceptsOption = 'runtime' in new MongoClient(URL).options;
    expect(runtimeAdapters?.os?.arch()).toBe(acceptsOption ? process.arch : undefined);
  });

  test.each([
    'w=0&readPreference=secondary',
    'w=1&journal=false&retryWrites=true&readConcernLevel=available',
    'readPreference=nearest&readPreferenceTags=dc:east&maxStalenessSeconds=120',
  ])('uses journaled majority writes and primary reads despite %s', (parameters) => {
    for (const target of [`${URL}?${parameters}`, new MongoClient(`${URL}?${parameters}`)]) {
      const [client, db] = clientFor(target, { writeConcern: { w: 0 } });
      const { writeConcern, readPreference } = db.collection('nestlock');
      expect({ ...writeConcern }).toMatchObject({ w: 'majority', j: true });
      expect(readPreference?.mode).toBe('primary');
      expect(client.options.retryWrites).toBe(false);
    }
  });

  test.each([
    'mongodb://u:p%40ss@a.invalid:1,[::1]:2/app?replicaSet=set&authSource=admin&authMechanism=SCRAM-SHA-256',
    'mongodb://a.invalid/app?loadBalanced=true&tls=true&tlsAllowInvalidCertificates=true&maxPoolSize=7',
    'mongodb://%2Ftmp%2Fmongo.sock/app?directConnection=true&appName=shop',
    'mongodb://a.invalid/app?proxyHost=proxy.invalid&proxyPort=9&proxyUsername=u&proxyPassword=p',
    'mongodb://a.invalid/?authMechanism=MONGODB-X509&tls=true',
    'mongodb+srv://u:p@cluster.example.invalid/app?srvServiceName=other',
  ])("has the address and credentials of the application's client for %s", (url) => {
    const original = new MongoClient(url);
    const [copy, db] = clientFor(original.db('other'));
    const addressOf = ({ options }: MongoClient): unknown[] => [
      ...[options.hosts, options.srvHost, options.srvServiceName, options.replicaSet, options.loadBalanced],
      ...[options.directConnection, options.tls, options.rejectUnauthorized, options.appName, options.maxPoolSize],
      ...[options.proxyHost, options.proxyPassword, { ...options.credentials }],
    ];
    expect(copy).not.toBe(original);
    expect(addressOf(copy)).toEqual(addressOf(original));
    expect(db.databaseName).toBe('other');
  });

  test('lets the TXT record of an SRV host replace only a default authSource', () => {
    const isExplicit = (query: string): unknown => {
      const [copy] = clientFor(new MongoClient(`mongodb+srv://u:p@cluster.example.invalid/app${query}`));
      return (copy.options as { userSpecifiedAuthSource?: boolean }).userSpecifiedAuthSource;
    };
    expect(isExplicit('')).toBe(false);
    expect(isExplicit('?authSource=users')).toBe(true);
  });

  test("is created by the driver's class if the application's client is of a subclass", () => {
    class ShopClient extends MongoClient {
      constructor() {
        super(URL);
      }
    }
    const [copy] = clientFor(new ShopClient());
    expect(copy.constructor).toBe(MongoClient);
  });
});
