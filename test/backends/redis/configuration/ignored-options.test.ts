// ioredis silently ignores unknown options, and prefers a URL to the options beside it.
import { LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { errorOf } from '../../../nest/support';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { bootWith, withLongTimeout } from './rejected-configurations';

let server: RedisServer;

beforeAll(async () => {
  server = await startRedis();
});
afterEach(() => jest.restoreAllMocks());
afterAll(() => server?.stop());

const urlWith = (rest: string): string => `redis://${server.host}:${server.port}${rest}`;

test.each<[string, object, RegExp]>([
  ['', { host: 'cache.invalid' }, /^"options\.host" differs from the value that the driver uses/],
  ['', { port: 1 }, /^"options\.port" differs/],
  ['/2', { db: 3 }, /^"options\.db" differs/],
  ['/2', { db: 0 }, /^"options\.db" differs/],
  ['?keyPrefix=shop:', { keyPrefix: 'blog:' }, /^"options\.keyPrefix" differs/],
  ['', { database: 3 }, /^"database" is not an option of ioredis.* write "db" instead/],
  ['', { hots: 'cache.invalid' }, /^"hots" is not an option of ioredis.* write "host" instead/],
  ['', { hostname: 'cache.invalid' }, /^"hostname" is not an option of ioredis.* write "host" instead/],
  ['', { socket: { host: 'cache.invalid' } }, /^"socket" is not an option of ioredis.* write "host" instead/],
  [
    '',
    { url: 'redis://:s3cret@cache.invalid' },
    /^"url" is not an option of ioredis.* the option "url" of redisBackend/,
  ],
  ['?keyprefix=shop:', {}, /^"keyprefix" is not an option of ioredis.* write "keyPrefix" instead/],
  ['?prefix=shop:', {}, /^"prefix" is not an option of ioredis.* write "keyPrefix" instead/],
])('the boot fails for a URL that ends with %j and the options %j', async (rest, options, problem) => {
  const { code, message } = await errorOf(bootWith({ url: urlWith(rest), options }));
  expect(code).toBe('LOCK_CONFIG');
  expect(message).toMatch(problem);
  expect(message).toMatch(/To keep the locks where they are, remove the option\. .* Stop all instances/);
  expect(message).not.toContain('s3cret');
});

test('the boot fails for "ssl", because the connection would not be encrypted', async () => {
  await expect(bootWith({ url: server.url, options: { ssl: true } })).rejects.toMatchObject({
    code: 'LOCK_CONFIG',
    message: expect.stringMatching(/would not be encrypted\. Write "tls" instead/),
  });
});

test.each<[string, string, () => object]>([
  ['the values of the URL', '/2', () => ({ host: server.host, port: server.port, db: 2 })],
  ['the values of the URL as strings', '/2', () => ({ port: String(server.port), db: '2' })],
  ['unset values', '/2', () => ({ host: undefined, port: NaN, database: null, prefix: '', ssl: false })],
  ["other clients' options that agree with the URL", '/2', () => ({ url: urlWith('/2'), database: 2 })],
  ['a database that the URL omits', '', () => ({ db: 2 })],
  ['options that do not say where the locks are', '/2', () => ({ socketTimeout: 60_000, ttl: 5, pass: 'x', pool: {} })],
])('%s are accepted without a warning', async (key, rest, options) => {
  const emitWarning = jest.spyOn(process, 'emitWarning');
  const locks = new LockService({ backend: redisBackend(withLongTimeout({ url: urlWith(rest), options: options() })) });
  const rival = new LockService({ backend: redisBackend(withLongTimeout(urlWith('/2'))) });
  try {
    await locks.open();
    await locks.run(key, async () => expect(await rival.tryAcquire(key)).toBeNull());
    expect(emitWarning).not.toHaveBeenCalled();
  } finally {
    await Promise.all([locks.close(), rival.close()]);
  }
});
