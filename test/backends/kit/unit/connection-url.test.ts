import { inspect } from 'node:util';
import { resolveRedisOptions } from '../../../../lib/backends/redis/connection/options';
import { resolveTls } from '../../../../lib/backends/sql/mysql/url';
import { urlForPg } from '../../../../lib/backends/sql/postgres/url';
import { mysqlBackend } from '../../../../lib/backends/sql/mysql';
import { postgresBackend } from '../../../../lib/backends/sql/postgres';
import { redisBackend } from '../../../../lib/backends/redis';
import { LockConfigError } from '../../../../lib/core/errors';

const redisUrl = (url: string): string | undefined => resolveRedisOptions(url).url;

const BACKENDS = [
  ['redis', redisBackend],
  ['postgres', postgresBackend],
  ['mysql', mysqlBackend],
] as const;

test.each([
  ...[' redis://cache', 'redis://cache\n', '\r\nredis://cache', '"redis://cache"', "'redis://cache' "],
  ...['REDIS://cache', 'valkey://cache', 'Valkey://cache'],
  ...['\uFEFFredis://cache', '\u200Bredis://cache\u200B', '“redis://cache”', '<redis://cache>'],
])('%p is redis://cache', (url) => {
  expect(redisUrl(url)).toBe('redis://cache');
});

test.each([
  ['valkeys://me:pw@cache/2', 'rediss://me:pw@cache/2'],
  ['redis://me:a%b@cache', 'redis://me:a%25b@cache'],
  ['redis://me:p%40ss@cache', 'redis://me:p%40ss@cache'],
  ['redis://cache?username=a@b', 'redis://cache?username=a@b'],
  ['unix:///run/redis.sock', '/run/redis.sock'],
  ['redis+socket:///run/redis.sock?db=2', '/run/redis.sock?db=2'],
  [' /run/redis.sock\n', '/run/redis.sock'],
])('%p is understood', (url, clean) => {
  expect(redisUrl(url)).toBe(clean);
});

describe.each(BACKENDS)('a URL of %s', (scheme, create) => {
  const errorOf = (url: string): LockConfigError => {
    try {
      create(url);
    } catch (error) {
      if (error instanceof LockConfigError) return error;
      throw error;
    }
    throw new Error(`Expected that ${url} is refused`);
  };

  test.each(['s3cr#t', 's3cr/t', 's3cr?t', '3#s3cret', '3/s3cret', '3?s3cret', 'p@s3c/r#t', '3@s3cret/x'])(
    'with the password %s says what to encode, and does not show it',
    (password) => {
      const error = errorOf(`${scheme}://app:${password}@db/2`);
      expect(error.message).toMatch(/must be encoded: # as %23/);
      expect(inspect(error, { depth: 9 })).not.toMatch(/3cr|3c\/r|app/);
    },
  );

  test.each([
    [`${scheme}://undefined:6379`, /contains "undefined"\. Is an environment variable unset\?$/],
    [`${scheme}://app:undefined@db/2`, /user or password without a value/],
    [`${scheme}://app:pw@null/2`, /contains "null"/],
    [`${scheme}://[object Object]/2`, /contains "\[object Object\]"/],
    [`${scheme}://app:$pw@$HOST/2`, /contains "\$HOST"\. Is an environment variable unset\?$/],
    [`${scheme}://{{ host }}/2`, /contains "\{\{ host \}\}"/],
    [`${scheme}://<host>/2`, /contains "<host>"/],
    [`${scheme}://${'${HOST}'}:6379/2`, /contains "\$\{HOST\}"\. Is an environment variable unset\?$/],
    ['$URL', /, got "\$URL"\. Is an environment variable unset\?$/],
    [`${scheme}://`, /has no host\. Is an environment variable unset\?$/],
    [`${scheme}://a:1,b:2/2`, /has several hosts\. /],
    [`${scheme}://db:99999/2`, /has no valid host and port\. Expected a URL such as /],
    ['', /, got ""\. Is an environment variable unset\?$/],
    ['undefined', /, got "undefined"\. Is an environment variable unset\?$/],
    ['http://me:s3cret@db', /, got "http:\/\/…"\.$/],
    ['jdbc:h2://db?password=s3cret', /, got "jdbc…"\.$/],
    ['cli -a s3cret -u x://db', /, got "…"\.$/],
    [`${scheme}: //me:s3cret@db`, /, got "\w+: \/\/…"\.$/],
    [`${scheme} //me:s3cret@db`, /, got "…"\.$/],
    [`psql '${scheme}://me:s3cret@db'`, /, got "psql …"\.$/],
    ['s3cret@db:1', /, got "…"\.$/],
    ['s3cret', /, got "…"\.$/],
    ['db:1 s3cret', /, got "…"\.$/],
    ['host=db password=s3cret', /, got "…"\.$/],
    ['Server=db;Uid=me;Pwd=s3cret', /, got "…"\.$/],
    ['cli -h db -a s3cret', /, got "…"\.$/],
    ['me:s3cret@db', /, got "…"\.$/],
  ])('is refused by its cause: %s', (url, message) => {
    const error = errorOf(url);
    expect(error.message).toMatch(message);
    expect(inspect(error, { depth: 9 })).not.toContain('s3cret');
  });
});

test('a URL object is a URL', () => {
  const url = new URL('redis://me:pw@cache/2');
  expect(resolveRedisOptions(url as never).url).toBe(url.href);
  expect(resolveRedisOptions({ url: url as never }).url).toBe(url.href);
  expect(() => postgresBackend(new URL('postgres://db/app') as never)).not.toThrow();
});

test('PostgreSQL may have its socket in a parameter', () => {
  expect(() => postgresBackend('postgres://me:pw@/app?host=/run/postgresql')).not.toThrow();
});

const ENCRYPTED = { rejectUnauthorized: false };
const VERIFIED = { rejectUnauthorized: true };
const IDENTIFIED = { rejectUnauthorized: true, verifyIdentity: true };

test.each<[string, object | undefined]>([
  ['ssl-mode=REQUIRED', ENCRYPTED],
  ['sslmode=require', ENCRYPTED],
  ['sslMode=VERIFY_CA', VERIFIED],
  ['ssl-mode=VERIFY_IDENTITY', IDENTIFIED],
  ['sslaccept=strict', IDENTIFIED],
  ['sslaccept=accept_invalid_certs', ENCRYPTED],
  ['useSSL=true', VERIFIED],
  ['ssl=true', VERIFIED],
  ['tls=skip-verify', ENCRYPTED],
  ['ssl-mode=DISABLED', undefined],
  ['charset=utf8mb4', undefined],
])('a URL of MySQL with %s connects as it says', (parameter, ssl) => {
  const { uri, ssl: found } = resolveTls(`mysql://db/shop?${parameter}&timezone=Z`);
  expect(found).toEqual(ssl);
  expect(uri).toBe(`mysql://db/shop?${parameter.startsWith('charset') ? `${parameter}&` : ''}timezone=Z`);
});

test('mysql2 reads its own option "ssl"', () => {
  const url = 'mysql://db/shop?ssl={%22rejectUnauthorized%22:false}';
  expect(resolveTls(url)).toEqual({ uri: url });
});

test.each(['sslcert=ca.pem', 'sslmode=perhaps', 'tlsCAFile=ca.pem'])(
  'mysqlBackend never connects without the TLS that a URL asks for: %s',
  (parameter) => {
    expect(() => mysqlBackend(`mysql://db/shop?${parameter}`)).toThrow(/asks for TLS with "ssl|asks for TLS with "tls/);
  },
);

test.each([
  ['sslmode=require', 'sslmode=require'],
  ['ssl=no-verify', 'ssl=no-verify'],
  ['sslmode=REQUIRE', 'sslmode=no-verify'],
  ['ssl-mode=VERIFY_CA', 'sslmode=verify-full'],
  ['sslaccept=strict', 'sslmode=verify-full'],
  ['useSSL=true', 'sslmode=verify-full'],
  ['ssl=false', 'sslmode=disable'],
  ['options=-c%20search_path%3Dapp', 'options=-c%20search_path%3Dapp'],
])('a URL of PostgreSQL with %s connects as it says', (parameter, clean) => {
  expect(urlForPg(`postgres://db/app?${parameter}`)).toBe(`postgres://db/app?${clean}`);
  expect(urlForPg(`postgres://db/app?schema=x&${parameter}`)).toBe(`postgres://db/app?schema=x&${clean}`);
});

test('a URL of Redis with a parameter for TLS must begin with rediss://', () => {
  for (const parameter of ['ssl=true', 'tls=1', 'sslmode=require']) {
    expect(() => redisUrl(`redis://cache/2?${parameter}`)).toThrow(/asks for TLS. Then it begins with "rediss:/);
    expect(redisUrl(`rediss://cache/2?${parameter}`)).toBe('rediss://cache/2');
  }
  expect(redisUrl('redis://cache/2?ssl=false')).toBe('redis://cache/2');
});
