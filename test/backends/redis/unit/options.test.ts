import { EventEmitter } from 'node:events';
import { createClientPool, createSentinel } from 'redis5';
import { redisBackend, type RedisBackendOptions } from '../../../../lib/backends/redis';
import { LockConfigError } from '../../../../lib/core/errors';

const URL = 'redis://localhost:6379';
const address = { host: '10.0.0.1', port: 6379 };

/** Returns the error that `redisBackend()` throws for the target. No test in this file opens a connection. */
const errorOf = (target: unknown): LockConfigError => {
  try {
    redisBackend(target as RedisBackendOptions);
  } catch (error) {
    if (error instanceof LockConfigError) return error;
    throw error;
  }
  throw new Error('Expected a LockConfigError');
};

const TARGETS: readonly [unknown, RegExp][] = [
  [undefined, /a URL such as "redis:\/\/localhost:6379", a client of ioredis, .*or options, got undefined\..*unset\?$/],
  [null, /got null\. Is an environment variable unset\?$/],
  [7, /options, got 7\.$/],
  [() => URL, /got a function\.$/],
  [new EventEmitter(), /got an instance of EventEmitter\. Pass the Redis client that it uses, or a URL\.$/],
  [[URL], /to be an object, got an array of 1/],
  [{}, /one of client, url, cluster, sentinels, or only "options", got none of them\.$/],
  [{ commandTimeout: 100 }, /got none of them\.$/],
  [{ url: URL, cluster: [address] }, /one of client, url, .*, got url and cluster\.$/],
  [{ uri: URL }, /Unknown option "uri" of redisBackend\. Did you mean "url"\?/],
  [{ url: URL, host: 'x' }, /Unknown option "host".* Known: client, url,/],
];

const OPTIONS: readonly [string, unknown, RegExp][] = [
  ['client', undefined, /"client" to be a client of ioredis, iovalkey or node-redis, got undefined/],
  ['client', URL, /"client" to be a client of ioredis, iovalkey or node-redis, got "redis/],
  [
    'client',
    new EventEmitter(),
    /"client" to be a client of ioredis, iovalkey or node-redis, got an instance of EventEmitter/,
  ],
  ['url', undefined, /"url" to be a URL such as "redis:\/\/localhost:6379", or "rediss:\/\/…" for TLS, got undefined/],
  ['url', '', /got ""\. Is an environment variable unset\?$/],
  ['url', 'localhost:6379', /got "localhost:6379"\.$/],
  ['url', 'http://localhost', /"redis:\/\/localhost:6379".*got "http:\/\/…"\.$/],
  ['url', 'redis://localhost:99999', /^The URL in "url" has no valid host and port\. Expected a URL such as /],
  ['url', 'redis://localhost/shop', /must end with the number of a database, got "\/shop"\.$/],
  ['url', `${URL}?db=x`, /"db" to be the number of a database, got "x"\.$/],
  ['url', 6379, /got 6379\.$/],
  ['cluster', undefined, /"cluster" to be a list with at least one address, such as .*got undefined/],
  ['cluster', [], /at least one address, .*got \[\]/],
  ['cluster', 'redis://a,redis://b', /a list with at least one address, .*got "redis:\/\/…"/],
  ['cluster', ['localhost'], /"cluster" to be a URL .*got "…"/],
  ['cluster', [address, { host: 'b', port: '6379' }], /"cluster" .*got { host: "b", port: "6379" }/],
  ['cluster', [undefined], /"cluster" .*{ host: "10\.0\.0\.1", port: 6379 }.*, got undefined/],
  ['sentinels', [], /"sentinels" to be a list with at least one address, .*got \[\]/],
  ['sentinels', [{ port: 26379 }], /"sentinels" .*got { host: undefined, port: 26379 }/],
  ['sentinels', ['redis://a'], /"sentinels" .*, got "redis:\/\/…"/],
];

const EXTRAS: readonly [string, unknown, RegExp][] = [
  ['name', 'primary', /"name" can only be used with "sentinels"/],
  ['options', null, /"options" to be an object with ioredis's options, got null/],
  ['options', [], /"options" .*got \[\]/],
  ['options', { db: Number.NaN }, /"db" to be the number of a database, got NaN\./],
  ['retryStrategy', () => 1, /\. For an option of the driver, write { options: { retryStrategy: … } }/],
  ['maxRetriesPerRequest', 1, /\. For an option of the driver/],
  ['connectTimeout', 1, /\. For an option of the driver/],
  ['gracePeriodMs', 1, /Did you mean "grace"\?/],
  ['masterName', 'main', /Did you mean "name"\?/],
  ['nodes', [], /Did you mean "cluster"\?/],
  ['commandTimeout', 'soon', /"commandTimeout" to be a duration of at least 10 ms, such as "30s" or "5m", got "soon"/],
  ['commandTimeout', 9, /at least 10 ms, with a unit, such as "30s" or "5m", got 9\.$/],
  ['commandTimeout', Infinity, /at most \d+ days, got Infinity/],
  ['notifications', 'false', /"notifications" to be true or false, not a string, got "false"/],
  ['replicas', 2, /"replicas" to be an object, got 2/],
  ['replicas', {}, /"replicas\.atLeast" to be an integer from 1 to 100, got undefined/],
  ['replicas', { atLeast: 0 }, /integer from 1 to 100, got 0/],
  ['replicas', { atLeast: 1, within: 5 }, /Unknown option "within" of "replicas"/],
  [
    'replicas',
    { atLeast: 1, timeout: 'x' },
    /"replicas\.timeout" to be a duration of at least 1 ms, such as "30s" or "5m", got "x"/,
  ],
  ['replicas', { atLeast: 1, timeout: '2s' }, /shorter than "commandTimeout", which is 2000 ms, got 2000/],
];

describe('redisBackend refuses', () => {
  test.each(TARGETS)('%p', (target, message) => {
    expect(errorOf(target).message).toMatch(message);
  });

  test.each(OPTIONS)('%s: %p', (name, value, message) => {
    expect(errorOf({ [name]: value }).message).toMatch(message);
  });

  test.each(EXTRAS)('%s: %p', (name, value, message) => {
    expect(errorOf({ url: URL, [name]: value }).message).toMatch(message);
  });

  test('a "name" that is not a string', () => {
    expect(errorOf({ sentinels: [address], name: 7 }).message).toMatch('"name" to be a non-empty string, got 7');
  });

  test('"options" together with "client"', () => {
    const client = { evalsha() {}, duplicate() {}, on() {} };
    expect(errorOf({ client, options: {} }).message).toMatch('"options" cannot be used with "client"');
  });
});

/** Unsupported clients, or stubs with the properties that identify them. */
const OTHERS: readonly [string, object, RegExp][] = [
  [
    'node-redis 4',
    { on() {}, isOpen: true, duplicate() {}, sendCommand() {} },
    /node-redis 5 or newer\. Run: npm install redis@6$/,
  ],
  ['node-redis 3', { on() {}, evalsha() {}, duplicate() {}, internal_send_command() {} }, /npm install redis@6$/],
  ['a pool of node-redis', createClientPool(), /Pass a client of createClient\(\) instead of a pool\.$/],
  [
    'a Sentinel client of node-redis 5',
    createSentinel({ name: 'x', sentinelRootNodes: [address] }),
    /needs node-redis 6\./,
  ],
  [
    'a client of several databases',
    { ...new EventEmitter(), on() {}, _mgr: {}, duplicate() {}, destroy() {}, sendCommand() {} },
    /a single database/,
  ],
  ['a promise of a client', Promise.resolve(), /got an instance of Promise\. Await it\.$/],
  ['a cache', { get() {}, set() {} }, /Pass the Redis client that it uses, or a URL\.$/],
];

test.each(OTHERS)('redisBackend refuses other clients, and says what to use: %s', (_, other, message) => {
  expect(errorOf(other).message).toMatch(message);
  expect(errorOf({ client: other }).message).toMatch(message);
});

test.each([
  'redis:/:s3cret@localhost',
  'redis://:s3cret/more@localhost',
  'redis//:s3cret@localhost',
  'http://me:s3cret@localhost',
  ':s3cret@localhost:6379',
  'redis://me:s3cret@localhost:99999',
  'redis://me:s3cret@localhost/shop',
  'localhost:6379?password=s3cret',
])('error messages do not contain the password: %s', (url) => {
  expect(errorOf(url).message).not.toMatch(/s3cret/);
  expect(errorOf({ cluster: [url] }).message).not.toMatch(/s3cret/);
});

test.each(['redis://localhost', 'rediss://me:s3cret@cache:6380/2', 'redis://[::1]:6379/', '/run/redis.sock'])(
  'redisBackend accepts %s',
  (url) => {
    expect(redisBackend(url).name).toBe('redis');
  },
);
