import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ChildProcesses } from '../../demo/fleet/child-processes';
import { startInventory } from '../../demo/inventory/inventory-server';
import { openLockStore } from '../../demo/live/open-lock-store';
import { readSettings } from '../../demo/shop/settings';

const root = join(__dirname, '../..');

/** Returns the names of the packages that these modules of the demo load. */
function packagesLoadedBy(...modules: string[]): string[] {
  const script = `
    ${modules.map((name) => `require('./dist-sample/demo/${name}');`).join('')}
    const names = Object.keys(require.cache).map((path) => path.split('node_modules/').at(-1).split('/')[0]);
    console.log(JSON.stringify([...new Set(names)]));`;
  return JSON.parse(execFileSync(process.execPath, ['-e', script], { cwd: root, encoding: 'utf8' })) as string[];
}

test('the demo does not load the MongoDB driver before it needs the driver', () => {
  const loaded = packagesLoadedBy('fleet/lock-servers', 'cli/run-phase');
  expect(loaded).toContain('ioredis');
  expect(loaded).not.toContain('mongodb');
});

test('what npm start loads is little: no driver of a store that it does not use, and TypeORM only for a database', () => {
  const loaded = packagesLoadedBy('shop/create-app', 'live/live.module');
  expect(loaded).toContain('class-validator');
  const heavy = ['typeorm', 'ioredis', 'pg', 'mysql2', 'mongodb', 'zookeeper', 'better-sqlite3'];
  expect(loaded.filter((name) => heavy.includes(name))).toEqual([]);
});

test.each(['::1', 'my-laptop'])('a child instance listens on 127.0.0.1 although it inherits HOST=%s', async (HOST) => {
  const inventory = await startInventory();
  const children = new ChildProcesses();
  try {
    const env = { HOST, PORT: '0', INVENTORY_URL: inventory.url, LOCK_BACKEND: 'memory' };
    const url = await children.start('../../dist-sample/demo/fleet/app.process.js', { env });
    expect(new URL(url).hostname).toBe('127.0.0.1');
  } finally {
    await children.stop();
    await inventory.close();
  }
});

test('the instances of the page share a file, or the store of the settings', async () => {
  const file = await openLockStore(readSettings({}));
  expect(file.backend).toBe('sqlite');
  expect(existsSync(file.url!)).toBe(true);
  await file.stop();
  expect(existsSync(file.url!)).toBe(false);
  const env = { LOCK_BACKEND: 'redis', LOCK_URL: 'redis://localhost:6379' };
  expect(await openLockStore(readSettings(env))).toMatchObject({ backend: 'redis', url: env.LOCK_URL });
});
