// Runs the tutorial's own test, and its switch to Redis. test/package/tutorial.ts follows the other steps in a real
// project.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type INestApplication, Logger, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { type LockBackend, LockService, getLockBackendToken } from 'nestlock';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { GENERATED_FILES } from './generated-files';
import { lockedWishlists } from './locked-wishlists';
import { blockWith, readPage } from './pages';
import { run, runSync } from './run';

const PAGE = 'docs/getting-started.md';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-tutorial-'));
const wishlistFile = join(folder, 'wishlist-7.json');

/** Moves the wishlists from the working directory to the temporary folder. */
const IN_FOLDER = { 'wishlist-': `${folder}/wishlist-` };

const wishlists = runSync(lockedWishlists(), { replace: { ...IN_FOLDER, '1_000': '100' } });

beforeAll(() => Logger.overrideLogger(false));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe("the tutorial's test", () => {
  runSync(blockWith(PAGE, '// src/wishlists.controller.spec.ts'), {
    replace: { ...IN_FOLDER, 'forRoot()': "forRoot({ waitTimeout: '2m' })" },
    modules: { './wishlists.controller.js': wishlists },
  });
});

// test/package/quick-start.ts sends SIGTERM to an application with the README's file.
it('the tutorial enables the shutdown hooks as the README does', () => {
  expect(blockWith(PAGE, '// src/main.ts').text).toBe(blockWith('README.md', '// src/main.ts').text);
});

describe('the switch to Redis', () => {
  const address = "'redis://localhost:6379'";
  const block = blockWith(PAGE, 'redisBackend(');
  const apps: INestApplication[] = [];
  let server: RedisServer;

  /** Starts the tutorial's application with the block's import and backend. Lengthens the timeouts for busy machines. */
  async function startInstance(): Promise<void> {
    const [importLine] = /^import \{ \w+Backend \}.*/m.exec(block.text)!;
    const [registration] = /^LockModule\.forRoot\(.*\)/m.exec(block.text)!;
    const target = JSON.stringify({ url: server.url, commandTimeout: '1m' });

    const { AppModule } = await run(blockWith(PAGE, '// src/app.module.ts'), {
      replace: {
        "import { sqliteBackend } from 'nestlock/sqlite';": importLine,
        "LockModule.forRoot({ backend: sqliteBackend('locks.db') })": registration.replace(
          `${address})`,
          `${target}), waitTimeout: '2m'`,
        ),
        '[AppController]': "[require('wishlists').WishlistsController]",
      },
      modules: { ...GENERATED_FILES, wishlists },
    });

    const app = await NestFactory.create(AppModule as Type, { logger: false });
    apps.push(app);
    await app.listen(0, '127.0.0.1');
  }

  async function addTea(app: INestApplication): Promise<number> {
    const response = await fetch(`${await app.getUrl()}/wishlists/7/tea`, { method: 'POST' });
    await response.text();
    return response.status;
  }

  beforeAll(async () => {
    // Without the page's address, the replacement would do nothing, and the application would connect to a default port.
    expect(block.text).toContain(`(${address})`);

    server = await startRedis();
    await startInstance();
    await startInstance();
  });
  beforeEach(() => writeFileSync(wishlistFile, '["jam"]'));
  afterEach(() => jest.restoreAllMocks());
  afterAll(async () => {
    for (const app of apps) await app.close();
    await server?.stop();
  });

  it('follows the command that installs its driver', () => {
    const previous = readPage(PAGE).blocks.filter(({ line }) => line < block.line);
    expect(previous.at(-1)!.text).toBe('npm install ioredis\n');
  });

  it('keeps the items that two instances add at once', async () => {
    const statuses = await Promise.all(apps.map(addTea));

    expect(statuses).toEqual([201, 201]);
    expect(readFileSync(wishlistFile, 'utf8')).toBe('["jam","tea","tea"]');
    expect(apps[0]!.get<{ name: string }>(getLockBackendToken()).name).toContain('redis');
  });

  it("makes a request wait for another instance's lock on the wishlist", async () => {
    const lock = await apps[0]!.get(LockService).acquire('wishlist:7');
    const acquire = jest.spyOn(apps[1]!.get<LockBackend>(getLockBackendToken()), 'acquire');

    const status = addTea(apps[1]!);
    await until('a request for the lock', () => acquire.mock.calls.length > 0);
    await lock.release();

    expect(await status).toBe(201);
    expect(acquire.mock.calls[0]![0].key).toMatch(/\bwishlist:7$/);
    expect(readFileSync(wishlistFile, 'utf8')).toBe('["jam","tea"]');
  });
});
