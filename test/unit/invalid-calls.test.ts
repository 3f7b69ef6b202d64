import { of } from 'rxjs';
import { redisBackend } from '../../lib/backends/redis';
import { mysqlBackend, mysqlTable } from '../../lib/backends/sql/mysql';
import { postgresBackend, postgresTable } from '../../lib/backends/sql/postgres';
import { sqliteBackend } from '../../lib/backends/sqlite';
import { zookeeperBackend } from '../../lib/backends/zookeeper';
import type { LockService } from '../../lib/core/lock-service';
import { InjectLockService, LockModule, memoryBackend } from '../../lib';
import { attachLocks, faultyBackend, LockTestingModule } from '../../lib/testing';
import { withMemory } from './support';

let emitWarning: jest.SpiedFunction<typeof process.emitWarning>;
beforeEach(() => (emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue()));
afterEach(() => emitWarning.mockRestore());

const ARGUMENT = { type: 'NestlockWarning', code: 'NESTLOCK_ARGUMENT' };

test.each<[(target: any, more?: object) => unknown, string, string]>([
  [redisBackend, 'url', 'redis://localhost'],
  [postgresBackend, 'url', 'postgres://localhost'],
  [mysqlBackend, 'url', 'mysql://localhost'],
  [sqliteBackend, 'file', 'locks.db'],
  [zookeeperBackend, 'connect', 'localhost'],
])('%p warns of options in a second argument, and says where they belong', (create, option, target) => {
  create({ [option]: target, commandTimeout: '5s' });
  [target].map(create as (target: string) => unknown);
  expect(emitWarning).not.toHaveBeenCalled();
  create(target, { commandTimeout: '5s' });
  const { name } = create;
  const message = `${name}() has one argument, and ignores any further arguments. Write ${name}({ ${option}, … }).`;
  expect(emitWarning.mock.calls).toEqual([[message, ARGUMENT]]);
});

test.each<[(...args: any[]) => unknown, unknown[]]>([
  [memoryBackend, [{}]],
  [faultyBackend, [memoryBackend(), {}]],
  [postgresTable, ['app.locks']],
  [mysqlTable, ['app.locks']],
  [attachLocks, [{}, { run: jest.fn() }, 'ledger']],
  [InjectLockService, ['ledger']],
  [LockModule.forRoot, [{}]],
  [LockTestingModule.forRoot, [{}]],
])('%p warns of an argument too many', (call, args) => {
  call.apply(LockModule, args);
  expect(emitWarning).not.toHaveBeenCalled();
  call.apply(LockModule, [...args, { ttl: '5s' }]);
  expect(emitWarning).toHaveBeenCalledWith(expect.stringContaining('and ignores any further arguments.'), ARGUMENT);
});

test('nothing is too much that map() or a wrapper passes on', async () => {
  const { locks } = withMemory();
  await locks.run('k', () => 1, {}, ...([undefined] as unknown as []));
  await Promise.all(['a', 'b'].map(locks.inspect, locks));
  expect(emitWarning).not.toHaveBeenCalled();
});

test.each<[string, () => unknown]>([
  ['an Observable', () => of(1)],
  ['a generator', function* () {}],
  ['a generator', async function* () {}],
])('run warns of a function that returns %s, which runs without the lock', async (what, work) => {
  const { locks } = withMemory();
  await locks.run('k', () => ({ subscribe: 1 }));
  expect(emitWarning).not.toHaveBeenCalled();
  await locks.run('k', work);
  expect(emitWarning).toHaveBeenCalledWith(expect.stringContaining(`returned ${what}, which runs without it`), {
    type: 'NestlockWarning',
    code: 'NESTLOCK_RESULT',
  });
});

type Method = (this: LockService, ...args: unknown[]) => Promise<unknown>;

test.each<[keyof LockService, unknown[]]>([
  ['run', ['k', () => 1, {}]],
  ['tryRun', ['k', () => 1, {}]],
  ['once', ['k', () => 1, { remember: '1d' }]],
  ['acquire', ['k', {}]],
  ['tryAcquire', ['k', {}]],
  ['inspect', ['k']],
  ['free', ['k']],
  ['forget', ['k']],
  ['current', ['k']],
])('%s warns of an argument too many, a few times', async (name, args) => {
  const call = async (...more: unknown[]): Promise<void> => {
    const { locks } = withMemory();
    await (locks[name] as unknown as Method).call(locks, ...args, ...more);
  };
  await call();
  expect(emitWarning).not.toHaveBeenCalled();
  for (let i = 0; i < 9; i++) await call('another');
  expect(emitWarning).toHaveBeenCalledTimes(5);
  expect(emitWarning).toHaveBeenCalledWith(expect.stringContaining(`${name}() has `), ARGUMENT);
});
