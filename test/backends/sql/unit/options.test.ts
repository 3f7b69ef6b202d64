import type { LockBackend } from '../../../../lib/core/backend';
import { LockConfigError } from '../../../../lib/core/errors';
import { mysqlBackend } from '../../../../lib/backends/sql/mysql';
import { postgresBackend } from '../../../../lib/backends/sql/postgres';

type Create = (target: unknown) => LockBackend;

describe.each<[string, Create, string]>([
  ['postgresBackend', postgresBackend as Create, 'postgres://localhost/app'],
  ['mysqlBackend', mysqlBackend as Create, 'mysql://localhost/app'],
])('%s', (name, create, url) => {
  test.each<[string, unknown]>([
    ['a URL', url],
    ['options with a URL', { url }],
    ['options for the driver alone', { options: { host: 'db' } }],
    ['a strategy', { url, strategy: 'transaction', maxConnections: 3 }],
    ['attempts', { url, strategy: 'optimistic', attempts: 1 }],
  ])('accepts %s', (_, target) => {
    expect(create(target)).toMatchObject({ acquire: expect.any(Function) });
  });

  test.each<[string, unknown, RegExp]>([
    ['nothing', undefined, /got undefined\. Is an environment variable unset\?/],
    ['null', null, /got null/],
    ['a number', 5, new RegExp(`Expected the argument of ${name}\\(\\) to be a URL such as "${url}", a pool of`)],
    ['an empty URL', '', /"url" to be a URL such as/],
    ['a URL of something else', 'redis://u:secret@cache', /"url" to be a URL such as .* got "redis:\/\/…"/],
    ['an unset URL', { url: undefined }, /"url" to be a URL.*got undefined/],
    ['an empty object as pool', { pool: {} }, /"pool" to be a pool of/],
    ['a single client', { query: () => 1, connect: () => 1, on: () => 1 }, /to be a URL such as/],
    ['both a pool and a URL', { url, pool: {} }, /either "pool" or "url", or only "options", got pool and url/],
    ['neither a pool nor a URL', { strategy: 'lease' }, /either "pool" or "url", or only "options", got none of them/],
    ['an unset pool beside options', { pool: undefined, options: {} }, /"pool" to be a pool of .*got undefined/],
    ['options that are null', { options: null }, /"options" to be an object .*got null/],
    [
      'another strategy',
      { url, strategy: 'pessimistic' },
      /"strategy" to be one of lease, transaction, optimistic \(pessimistic locking with FOR UPDATE is "transaction"\)/,
    ],
    ['a misspelt option', { url, stratgey: 'lease' }, /Did you mean "strategy"\?/],
    ['a table with a quote', { url, table: 'a"b' }, /"table" to be a name/],
    ['an invalid createTable', { url, createTable: 'no' }, /"createTable" to be true or false/],
    ['an invalid commandTimeout', { url, commandTimeout: 'soon' }, /"commandTimeout" to be a duration/],
    [
      'an invalid maxConnections',
      { url, strategy: 'transaction', maxConnections: 0 },
      /"maxConnections" to be an integer from 1/,
    ],
    [
      'maxConnections of a lease',
      { url, maxConnections: 5 },
      /"maxConnections" cannot be used with the strategy "lease"/,
    ],
    [
      'attempts of another strategy',
      { url, attempts: 5 },
      /"attempts" can only be used with the strategy "optimistic"/,
    ],
    ['invalid attempts', { url, strategy: 'optimistic', attempts: 0 }, /"attempts" to be an integer from 1/],
    ['a list as options', { url, options: [] }, /"options" to be an object/],
  ])('refuses %s', (_, target, message) => {
    expect(() => create(target)).toThrow(LockConfigError);
    expect(() => create(target)).toThrow(message);
  });

  test('tells the core its attempts, and whether its locks are transactions', () => {
    expect(create({ url, strategy: 'optimistic', attempts: 7 })).toMatchObject({ attempts: 7, transactional: true });
    expect(create({ url, strategy: 'transaction' })).toMatchObject({ attempts: undefined, transactional: true });
    expect(create({ url })).toMatchObject({ attempts: undefined, transactional: false });
  });
});

test.each([
  ['postgresql://db/app', postgresBackend],
  ['mariadb://db/app', mysqlBackend],
])('the scheme of %s is accepted', (url, create) => {
  expect(() => create(url)).not.toThrow();
});

test('postgresBackend refuses an invalid "notifications", and any with the strategy "transaction"', () => {
  expect(() => postgresBackend({ url: 'postgres://db/app', notifications: 1 as never })).toThrow(/"notifications"/);
  expect(() => postgresBackend({ url: 'postgres://db/app', strategy: 'transaction', notifications: false })).toThrow(
    /"notifications" can only be used with the strategy "lease"/,
  );
});

test('postgresBackend refuses CockroachDB', () => {
  const cockroach = { createQueryRunner: () => undefined, options: { type: 'cockroachdb' } };
  for (const target of [cockroach, { pool: cockroach }])
    expect(() => postgresBackend(target)).toThrow('postgresBackend() does not work with CockroachDB');
});
