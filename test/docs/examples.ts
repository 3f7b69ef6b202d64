// Runs the examples of the guides against a real Redis and PostgreSQL. Importing this file starts both servers.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { format } from 'node:util';
import type { Type } from '@nestjs/common';
import { type LockEvent, LockModule, type LockModuleOptions, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { boot } from '../nest/support';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';
import { type RedisServer, startRedis } from '../support/servers/redis';
import type { Block } from './pages';
import { run } from './run';

export let redis: RedisServer;
export let postgres: PostgresServer;
/** The functions to call after the test, in reverse order. */
export const toClose: (() => unknown)[] = [];
/** The console output of the code blocks. */
export const printed: string[] = [];

beforeAll(async () => {
  [redis, postgres] = await Promise.all([startRedis(), startPostgres()]);
});
beforeEach(() => {
  printed.length = 0;
  const print = (...texts: unknown[]) => void printed.push(format(...texts));
  for (const name of ['log', 'warn'] as const) jest.spyOn(console, name).mockImplementation(print);
});
afterEach(async () => {
  for (const close of toClose.splice(0).reverse()) await close();
  jest.restoreAllMocks();
  await redis.command('flushall');
});
afterAll(() => Promise.all([redis, postgres].map((server) => server?.stop())));

/** Returns replacements that point the example's URLs at the test servers, with a longer timeout for busy machines. */
function stores({ text }: Block): Record<string, string> {
  const withLongTimeout = (url: string) => `url: '${url}', commandTimeout: '1m'`;
  const here = {
    "'redis://localhost:6379'": `{ ${withLongTimeout(redis.url)} }`,
    "url: 'postgres://user:password@db/app'": withLongTimeout(postgres.url),
    "const url = 'postgres://user:password@db/app'": `const url = '${postgres.url}'`,
    '{ url, strategy': "{ url, commandTimeout: '1m', strategy",
    '{ url }': "{ url, commandTimeout: '1m' }",
  };
  return Object.fromEntries(Object.entries(here).filter(([address]) => text.includes(address)));
}

/** Runs a block against the test servers. */
export const load = (block: Block, replace: Record<string, string> = {}, options: object = {}) =>
  run(block, { ...options, replace: { ...stores(block), ...replace } });

/** Creates a `LockModule` with its own backend, as if each application were a separate process. */
export const locked = (options: Partial<LockModuleOptions> = {}) =>
  LockModule.forRoot({ backend: redisBackend({ url: redis.url, commandTimeout: '1m' }), ...options });

/** Creates a service on the same Redis, which stands for another instance. */
export function service(): LockService {
  const locks = new LockService({ backend: redisBackend({ url: redis.url, commandTimeout: '1m' }) });
  toClose.push(() => locks.close());
  return locks;
}

/** Returns the keys that `calls` acquires, without the prefix. */
export async function keysOf(calls: () => Promise<unknown>): Promise<string[]> {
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
export async function provided(type: Type, options?: Partial<LockModuleOptions>): Promise<any> {
  const app = await boot({ imports: [locked(options)], providers: [type] });
  return app.get(type);
}

/** Starts an HTTP server that responds to every request with `text`. Returns its URL. */
export async function serveText(text: string): Promise<string> {
  const server = createServer((_, response) => response.end(text));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  toClose.push(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
