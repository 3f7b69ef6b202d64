import { setTimeout as sleep } from 'node:timers/promises';
import { SqliteStore } from '../../../lib/backends/sqlite/store';
import type { LockService } from '../../../lib/core/lock-service';
import { LockDatabase } from '../../support/servers/lock-database';
import { until } from '../../support/servers/until';
import { closeLater, serviceOn, workerOn } from './support';

let database: LockDatabase;
beforeEach(() => {
  const created = (database = new LockDatabase());
  closeLater(() => created.stop());
});

const keysOf = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => `${prefix}${i}`);
const stored = (prefix: string): string[] => database.keys().filter((key) => key.startsWith(`nestlock:${prefix}`));

function tickets(locks: LockService, keys: readonly string[], ttl: '2s' | '1h'): Promise<string[]> {
  return Promise.all(keys.map(async (key) => locks.detach(await locks.acquire(key), { ttl })));
}

it('a running process deletes expired tickets as it adds new ones, and keeps the valid tickets', async () => {
  const locks = serviceOn(database.url);
  await tickets(locks, keysOf('expired ', 250), '2s');
  await sleep(2_100);
  const valid = await tickets(locks, keysOf('valid ', 400), '1h');
  await until('the sweep', () => stored('expired').length === 0);
  expect(stored('valid')).toHaveLength(400);
  for (const ticket of valid) await (await locks.resume(ticket)).release();
});

it.each<[string, (locks: LockService) => Promise<unknown>]>([
  ['startup', (locks) => locks.open()],
  ['the first lock', (locks) => locks.run('k', () => undefined)],
])('%s deletes the locks of a killed process, also behind more than a page of held locks', async (_, use) => {
  const [alive, killed] = await Promise.all([workerOn(database.url), workerOn(database.url)]);
  await Promise.all(keysOf('alive ', 150).map((key) => alive.ask('acquire', key, { ttl: '1h' })));
  await Promise.all(keysOf('killed ', 250).map((key) => killed.ask('acquire', key, { ttl: '1h' })));
  await killed.ask('acquire', 'with minHold', { ttl: '1h', minHold: '30m' });
  await killed.kill();
  const locks = serviceOn(database.url);
  await use(locks);
  await locks.close();
  expect(['alive', 'killed', 'with minHold'].map((prefix) => stored(prefix).length)).toEqual([150, 0, 1]);
});

it('locks that are released cause only the first sweep', async () => {
  const list = jest.spyOn(SqliteStore.prototype, 'list');
  closeLater(() => list.mockRestore());
  const locks = serviceOn(database.url);
  for (const key of keysOf('order ', 1_000)) await locks.run(key, () => undefined);
  expect(list).toHaveBeenCalledTimes(1);
});
