import { mongoBackend } from '../../lib/backends/mongodb';
import { redisBackend } from '../../lib/backends/redis';
import { mysqlBackend, mysqlTable } from '../../lib/backends/sql/mysql';
import { postgresBackend, postgresTable } from '../../lib/backends/sql/postgres';
import { sqliteBackend } from '../../lib/backends/sqlite';
import { zookeeperBackend } from '../../lib/backends/zookeeper';
import { LockConfigError, LockModule, LockService, memoryBackend } from '../../lib';
import { withMemory } from './support';

// A backend connects on its first use, so these tests reach no server and create no file.
test.each<[(target: any, more?: object) => unknown, string, string]>([
  [redisBackend, 'url', 'redis://localhost'],
  [postgresBackend, 'url', 'postgres://localhost'],
  [mysqlBackend, 'url', 'mysql://localhost'],
  [mongoBackend, 'url', 'mongodb://localhost/app'],
  [sqliteBackend, 'file', 'locks.db'],
  [zookeeperBackend, 'connect', 'localhost'],
])('%p rejects options in a second argument, and says where they belong', (create, option, target) => {
  expect(() => create({ [option]: target, commandTimeout: '5s' })).not.toThrow();
  expect(() => [target].map(create as (target: string) => unknown)).not.toThrow();

  const { name } = create;
  const withSecond = () => create(target, { commandTimeout: '5s' });
  expect(withSecond).toThrow(LockConfigError);
  expect(withSecond).toThrow(`Expected ${name}() to have one argument, got 2. Write ${name}({ ${option}, … }).`);
  expect(withSecond).toThrow('applying them can move the locks');
});

test.each<[string, (...args: any[]) => unknown, unknown]>([
  ['postgresTable()', postgresTable, 'app.locks'],
  ['mysqlTable()', mysqlTable, 'app.locks'],
  ['new LockService()', (...args) => Reflect.construct(LockService, args), { backend: memoryBackend() }],
  ['LockModule.forRoot()', LockModule.forRoot.bind(LockModule), { backend: memoryBackend() }],
  ['LockModule.forRootAsync()', LockModule.forRootAsync.bind(LockModule), { useFactory: jest.fn() }],
])('%s rejects a second argument, unless it is undefined', (name, call, first) => {
  expect(() => call(first, undefined)).not.toThrow();
  expect(() => call(first, { prefix: 'shop:' })).toThrow(`Expected ${name} to have one argument, got 2.`);
});

test.each(['acquire', 'tryAcquire', 'resume'] as const)(
  '%s rejects a function as its third argument, because nothing would release the lock',
  async (name) => {
    const { locks } = withMemory();
    const subject = name === 'resume' ? await locks.detach(await locks.acquire('k')) : 'k';
    const before = await locks.inspect('k');

    const call = Reflect.apply(locks[name], locks, [subject, {}, () => 1]);
    await expect(call).rejects.toThrow(
      `Expected ${name}() to have at most two arguments, got 3. To run a function under the lock, use run().`,
    );
    await expect(locks.inspect('k')).resolves.toEqual(before);
  },
);

test.each(['free', 'forget'] as const)('%s rejects a condition, but accepts the arguments of map()', async (name) => {
  const { locks } = withMemory();
  await locks.once('k', () => 1, { remember: '1d' });
  await locks.acquire('k');

  const call = Reflect.apply(locks[name], locks, ['k', { label: 'web-1' }]);
  await expect(call).rejects.toThrow(`Expected ${name}() to have one argument, got 2.`);
  await expect(Promise.all(['other', 'k'].map(locks[name], locks))).resolves.toEqual([false, true]);
});
