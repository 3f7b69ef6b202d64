// Runs the tutorial's own test, and its line for each backend. test/package/tutorial.ts follows the other steps in a real project.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type INestApplication, Logger, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { type LockBackend, LockService, getLockBackendToken } from 'nestlock';
import { startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import type { Server } from '../support/servers/server';
import { until } from '../support/servers/until';
import { startZooKeeper } from '../support/servers/zookeeper';
import { GENERATED_FILES } from './generated-files';
import { blockWith, readPage } from './pages';
import { run, runSync } from './run';

const PAGE = 'docs/getting-started.md';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-tutorial-'));
const wishlistFile = join(folder, 'wishlist-7.json');

/** Moves the wishlists from the working directory to the temporary folder. */
const IN_FOLDER = { 'wishlist-': `${folder}/wishlist-` };

const wishlists = runSync(blockWith(PAGE, '@DistributedLock('), { replace: { ...IN_FOLDER, '1_000': '100' } });
const removals = runSync(blockWith(PAGE, 'class RemovalsController'), { replace: IN_FOLDER });

beforeAll(() => Logger.overrideLogger(false));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe("the tutorial's test", () => {
  runSync(blockWith(PAGE, '// src/wishlists.controller.spec.ts'), {
    replace: { ...IN_FOLDER, 'forRoot()': "forRoot({ waitTimeout: '2m' })" },
    modules: { './wishlists.controller.js': wishlists },
  });
});

/** For each backend: the driver, the address on the page, and a function that starts a server and returns the options for it. */
const BACKENDS = [
  {
    name: 'redis',
    driver: 'ioredis',
    address: "'redis://localhost:6379'",
    start: () => startRedis().then((server) => ({ server, options: { url: server.url } })),
  },
  {
    name: 'zookeeper',
    driver: 'zookeeper',
    address: "'localhost:2181'",
    start: () => startZooKeeper().then((server) => ({ server, options: { connect: server.connectString } })),
  },
  {
    name: 'postgres',
    driver: 'pg',
    address: "'postgres://user:password@localhost/shop'",
    start: () => startPostgres().then((server) => ({ server, options: { url: server.url } })),
  },
];

describe.each(BACKENDS)('the switch to $name', ({ name, driver, address, start }) => {
  const block = blockWith(PAGE, `${name}Backend(`);
  const apps: INestApplication[] = [];
  let server: Server;

  /** Starts the tutorial's application with the block's import and backend. Lengthens the timeouts for busy machines. */
  async function startInstance(options: object): Promise<void> {
    const [importLine] = /^import \{ \w+Backend \}.*/m.exec(block.text)!;
    const [registration] = /^LockModule\.forRoot\(.*\)/m.exec(block.text)!;
    const target = JSON.stringify({ ...options, commandTimeout: '1m' });

    const { AppModule } = await run(blockWith(PAGE, '// src/app.module.ts'), {
      replace: {
        "import { sqliteBackend } from 'nestlock/sqlite';": importLine,
        "LockModule.forRoot({ backend: sqliteBackend('locks.db') })": registration.replace(
          `${address})`,
          `${target}), waitTimeout: '2m'`,
        ),
        '[AppController]': "[require('wishlists').WishlistsController, require('removals').RemovalsController]",
      },
      modules: { ...GENERATED_FILES, wishlists, removals },
    });

    const app = await NestFactory.create(AppModule as Type, { logger: false });
    apps.push(app);
    await app.listen(0, '127.0.0.1');
  }

  async function send(app: INestApplication, method: string, item: string): Promise<number> {
    const response = await fetch(`${await app.getUrl()}/wishlists/7/${item}`, { method });
    await response.text();
    return response.status;
  }

  beforeAll(async () => {
    // Without the page's address, the replacement would do nothing, and the application would connect to a default port.
    expect(block.text).toContain(`(${address})`);

    const started = await start();
    server = started.server;
    await startInstance(started.options);
    await startInstance(started.options);
  });
  beforeEach(() => writeFileSync(wishlistFile, '["jam"]'));
  afterEach(() => jest.restoreAllMocks());
  afterAll(async () => {
    for (const app of apps) await app.close();
    await server?.stop();
  });

  it('follows the command that installs its driver', () => {
    const previous = readPage(PAGE).blocks.filter(({ line }) => line < block.line);
    expect(previous.at(-1)!.text).toBe(`npm install ${driver}\n`);
  });

  it('keeps the items that two instances add at once', async () => {
    const statuses = await Promise.all(apps.map((app) => send(app, 'POST', 'tea')));

    expect(statuses).toEqual([201, 201]);
    expect(readFileSync(wishlistFile, 'utf8')).toBe('["jam","tea","tea"]');
    expect(apps[0]!.get<{ name: string }>(getLockBackendToken()).name).toContain(name);
  });

  it.each([
    { method: 'POST', item: 'tea', expected: 201, saved: '["jam","tea"]' },
    { method: 'DELETE', item: 'jam', expected: 200, saved: '[]' },
  ])("makes $method wait for another instance's lock on the wishlist", async ({ method, item, expected, saved }) => {
    const lock = await apps[0]!.get(LockService).acquire('wishlist:7');
    const acquire = jest.spyOn(apps[1]!.get<LockBackend>(getLockBackendToken()), 'acquire');

    const status = send(apps[1]!, method, item);
    await until('a request for the lock', () => acquire.mock.calls.length > 0);
    await lock.release();

    expect(await status).toBe(expected);
    expect(acquire.mock.calls[0]![0].key).toMatch(/\bwishlist:7$/);
    expect(readFileSync(wishlistFile, 'utf8')).toBe(saved);
  });
});
