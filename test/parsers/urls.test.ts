// No test in this file connects to a server.
import { resolve } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Redis } from 'ioredis';
import { Client } from 'pg';
import { connectionUrl } from '../../lib/backends/kit/connection-url';
import { mongoBackend } from '../../lib/backends/mongodb';
import { createClient } from '../../lib/backends/mongodb/client';
import { redisBackend } from '../../lib/backends/redis';
import { resolveRedisOptions } from '../../lib/backends/redis/connection/options';
import { mysqlBackend } from '../../lib/backends/sql/mysql';
import { resolveTls } from '../../lib/backends/sql/mysql/url';
import { postgresBackend } from '../../lib/backends/sql/postgres';
import { urlForPg } from '../../lib/backends/sql/postgres/url';
import { fileOf } from '../../lib/backends/sqlite/sqlite.backend';
import { resolveZooKeeperOptions } from '../../lib/backends/zookeeper/options';
import { LockConfigError } from '../../lib/core/errors';
import { fc } from '../support/properties';
import { anyText, expectNoPassword, expectOnly, hideWarnings, passwords, rejectionOf, textOf } from './support';

hideWarnings();

function normalised(scheme: string, url: string): string {
  const format = { schemes: { [scheme]: scheme }, what: 'a URL', allowsSeveralHosts: scheme === 'mongodb' };
  return connectionUrl(format)('url', url);
}

/** Parses a URL as the boot does: first in the factory, and then in the driver. */
function mongoClient(url: string) {
  mongoBackend(url);
  const target = normalised('mongodb', url);
  return createClient({ target, options: undefined, collection: 'locks', commandTimeout: 1_000 }).client;
}

/** Checks a property, and yields after each example, because a new `MongoClient` stays in memory until it has done I/O. */
function forAll(texts: fc.Arbitrary<string>, check: (text: string) => void, examples: string[] = []): Promise<void> {
  const property = fc.asyncProperty(texts, async (text) => {
    check(text);
    await setImmediate();
  });
  return fc.assert(property, { examples: examples.map((text): [string] => [text]) });
}

const STORES: readonly [name: string, scheme: string, address: string, parse: (url: string) => unknown][] = [
  ['Redis', 'redis', 'cache:6379/0', redisBackend],
  ['Sentinel', 'redis', 's1,s2/0?db=1&sentinel=main&grace=30s', redisBackend],
  ['Redis Cluster', 'redis', 'node:7000', (url) => redisBackend({ cluster: [url] })],
  ['PostgreSQL', 'postgres', 'db/shop?sslmode=require', postgresBackend],
  ['MySQL', 'mysql', 'db/shop', mysqlBackend],
  ['MongoDB', 'mongodb', 'm1,m2/shop', mongoClient],
];

const urlParts = textOf([...':/?#@&=,%[]. \\', 'a', '1', '%2F', 'é', 'sentinel=a', 'ssl=true', 'root=/a', 'auth=a:b']);

describe.each(STORES)('a URL of %s', (_, scheme, address, parse) => {
  it('is accepted, or rejected with LockConfigError', async () => {
    await forAll(urlParts, (rest) => expectOnly(LockConfigError, () => parse(`${scheme}://${rest}`)));
  });

  it('with an unencoded password is accepted, or the error says to encode the password without showing it', async () => {
    const check = (password: string): void => {
      fc.pre(!/\$\{\w*\}/.test(password)); // reported as an unset variable
      const error = rejectionOf(() => parse(`${scheme}://app:${password}@${address}`));
      expectNoPassword(error);
      if (error) expect(error.message).toContain('must be encoded');
    };
    await forAll(passwords, check, ['k$Zq7x#9', 'x<Zq7x>q?7', '1/Zq7x?a=b', '1?sslZq7x=b', '1?masterZq7x=']);
  });

  it('that an env file has cut off inside the password causes no error that shows the password', async () => {
    const starts = passwords.map((password) => `k${password.replace(/[#@{]/g, '')}`);
    await fc.assert(
      fc.property(starts, (start) => expectNoPassword(rejectionOf(() => parse(`${scheme}://app:${start}`)))),
    );
  });

  it('with a mistyped scheme causes no error that shows the password', async () => {
    const starts = fc.constantFrom('', `${scheme}:/`, `${scheme}//`, `jdbc:${scheme}://`, `URL=${scheme}://`, 'x://');
    await fc.assert(
      fc.property(starts, passwords, (start, password) => {
        const error = rejectionOf(() => parse(`${start}app:${password}@${address}`));
        expect(error).toBeInstanceOf(LockConfigError);
        expectNoPassword(error);
      }),
    );
  });

  it('with "@" in a parameter still causes an error that names an unexpanded host', () => {
    expect(() => parse(`${scheme}://app:pw@$DB_HOST/0?username=app@server`)).toThrow('contains "$DB_HOST"');
  });
});

it.each([
  ['redis', redisBackend],
  ['postgres', postgresBackend],
  ['mysql', mysqlBackend],
  ['mongodb', mongoBackend],
])('if the driver of %s cannot decode a password, the boot says to encode it', async (scheme, create) => {
  const backend = create(`${scheme}://app:Zq7x%ab@db.invalid/0`);
  const warningOrError = await backend.open!().catch((error: unknown) => error);
  await backend.close!();

  expect(String(warningOrError)).toContain('must be encoded');
  expectNoPassword(warningOrError);
});

describe('an encoded password arrives unchanged', () => {
  const redisPassword = (url: string) =>
    new Redis(resolveRedisOptions(url).url!, { lazyConnect: true }).options.password;
  const postgresPassword = (url: string) => new Client(urlForPg(normalised('postgres', url))).password;
  const mysqlPassword = (url: string) => decodeURIComponent(new URL(resolveTls(normalised('mysql', url)).uri).password);

  it.each<[string, (url: string) => unknown]>([
    ['redis://app:PASSWORD@cache/0?grace=30s', redisPassword],
    ['redis://app:PASSWORD@s1,s2?sentinel=main', redisPassword],
    ['redis://cache?grace=30s&password=PASSWORD', redisPassword],
    ['postgres://app:PASSWORD@db/shop?useSSL=true', postgresPassword],
    ['postgres://db/shop?ssl=false&password=PASSWORD', postgresPassword],
    ['mysql://app:PASSWORD@db/shop?sslmode=require', mysqlPassword],
    ['mongodb://app:PASSWORD@m1,m2/shop', (url) => mongoClient(url).options.credentials!.password],
    ['zk1?auth=app:PASSWORD&root=/shop', (url) => resolveZooKeeperOptions(url).auth!.slice('app:'.length)],
  ])('in %s', async (template, passwordOf) => {
    await forAll(fc.oneof(passwords, anyText), (password) => {
      expect(passwordOf(template.replace('PASSWORD', encodeURIComponent(password)))).toBe(password);
    });
  });
});

it.each<[string, (url: string) => unknown]>([
  ['zk1:2181?auth=app:PASSWORD', resolveZooKeeperOptions],
  ['app:PASSWORD@zk1:2181', resolveZooKeeperOptions],
  ['zk://app:PASSWORD@zk1/app', resolveZooKeeperOptions],
  ['mongodb://m1/shop?tlsCertificateKeyFilePassword=PASSWORD', mongoClient],
  ['redis://s1?sentinel=main&sentinelPassword=PASSWORD', redisBackend],
  ['mysql://db/shop?password=PASSWORD', mysqlBackend],
])('no error shows the unencoded password in %s', async (template, parse) => {
  const check = (password: string): void => {
    expectNoPassword(rejectionOf(() => parse(template.replace('PASSWORD', () => password))));
  };
  await forAll(passwords, check, ['a&Zq7x', '1?Zq7x']);
});

describe('a list of servers keeps its hosts and ports', () => {
  const server = fc.record({
    host: fc.oneof(
      textOf('az09-._').map((name) => `s${name}t`),
      fc.ipV4(),
    ),
    port: fc.integer({ min: 1, max: 65_535 }),
  });

  it.each<[string, (list: string) => unknown]>([
    ['Sentinel', (list) => resolveRedisOptions(`redis://${list}?sentinel=main`).sentinels],
    ['ZooKeeper', (list) => resolveZooKeeperOptions(`${list}/app?root=/shop`).servers],
  ])('for %s', async (_, serversOf) => {
    await fc.assert(
      fc.property(fc.array(server, { minLength: 1, maxLength: 3 }), fc.constantFrom(',', ', '), (servers, comma) => {
        const list = servers.map(({ host, port }) => `${host}:${port}`).join(comma);
        expect(serversOf(list)).toEqual(servers);
      }),
    );
  });
});

it('a connection string of ZooKeeper is accepted, or rejected with LockConfigError', async () => {
  await fc.assert(fc.property(urlParts, (text) => expectOnly(LockConfigError, () => resolveZooKeeperOptions(text))));
});

describe('the file of SQLite', () => {
  it('is the same as a path and as a URL', async () => {
    await fc.assert(
      fc.property(textOf('ab é%#&+=.'), (name) => {
        const path = resolve(`/data/${name}.db`);
        const spellings = [path, `sqlite:${path}`, `"${path}"\n`, pathToFileURL(path).href];
        for (const spelling of spellings) expect(fileOf('file', spelling)).toBe(path);
      }),
    );
  });

  it('is accepted, or rejected with LockConfigError', async () => {
    await fc.assert(
      fc.property(fc.constantFrom('', 'file:', 'file:///', 'sqlite://'), urlParts, (scheme, rest) => {
        expectOnly(LockConfigError, () => fileOf('file', scheme + rest));
      }),
    );
  });

  it('is never the URL of a server, whose password would appear in errors about the path', async () => {
    await fc.assert(
      fc.property(fc.constantFrom('redis', 'mongodb+srv', 'jdbc:postgresql'), passwords, (scheme, password) => {
        const error = rejectionOf(() => fileOf('file', `${scheme}://app:${password}@db/shop`));
        expect(error).toBeInstanceOf(LockConfigError);
        expectNoPassword(error);
      }),
    );
  });
});
