// Follows the messages that move the locks of SQLite, MongoDB and ZooKeeper.
import { MongoClient } from 'mongodb';
import type { LockService } from 'nestlock';
import { mongoBackend, type MongoBackendOptions } from 'nestlock/mongodb';
import { sqliteBackend } from 'nestlock/sqlite';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from '../cli/command';
import { errorOf } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startMongo } from '../support/servers/mongodb';
import { whereMongoRuns } from '../support/servers/mongodb-program';
import { startZooKeeper } from '../support/servers/zookeeper';
import { evaluate, expectExclusion, open, printed, runsOnce, useServer } from './support';

const STOP_ALL = 'Stop all instances before you move the locks. The records of "once" stay in the old place.';

function moveFile(from: string, to: string): void {
  for (const suffix of ['', '-wal', '-shm']) {
    if (existsSync(from + suffix)) renameSync(from + suffix, to + suffix);
  }
}

describe('SQLite', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-advice-'));
  afterAll(() => rmSync(folder, { recursive: true }));

  const optionsFor = (path: string[]) => ({ file: join(folder, ...path), ...LONG_TIMEOUT_OPTIONS });
  const service = async (...path: string[]) => open(sqliteBackend(optionsFor(path)));

  it('a file that was moved out of the release excludes the next release, and keeps its records', async () => {
    mkdirSync(join(folder, 'releases/1'), { recursive: true });
    symlinkSync(join(folder, 'releases/1'), join(folder, 'current'));
    const before = await open(sqliteBackend({ ...optionsFor(['current', 'locks.db']), locationWarning: false }));
    await runsOnce(before, 'invoices');
    await before.close();

    const { message } = await errorOf(service('current', 'locks.db'));
    expect(message).toContain(STOP_ALL);

    moveFile(join(folder, 'current/locks.db'), join(folder, 'locks.db'));
    const after = await service('locks.db');
    await expectExclusion(after, await service('locks.db'));
    expect(await runsOnce(after, 'invoices')).toBe(false);
  });

  it('a new file takes the place of a damaged one', async () => {
    const file = join(folder, 'damaged.db');
    await (await service('damaged.db')).close();
    writeFileSync(file, readFileSync(file).fill('garbage', 100));
    const { message } = await errorOf(service('damaged.db'));
    expect(message).toMatch(/move it away .* has none of the records of "once"/);

    moveFile(file, `${file}.old`);
    await expectExclusion(await service('damaged.db'), await service('damaged.db'));
  });
});

whereMongoRuns(describe)('MongoDB', () => {
  const mongo = useServer(startMongo);
  const urlWith = (database: string): string => mongo().url.replace('/app', `/${database}`);
  const service = (options = {}) => open(mongoBackend({ url: urlWith(''), options }));

  /** Starts an instance whose locks are in the driver's default database. */
  const startOnDefault = (): Promise<LockService> => open(mongoBackend({ url: urlWith('test') }));

  it.each<[string, () => MongoBackendOptions]>([
    ['a URL', () => ({ url: urlWith('') })],
    ['a MongoClient', () => ({ connection: new MongoClient(urlWith('')) })],
  ])('the printed dbName beside %s keeps the locks and records of a running instance', async (key, settings) => {
    const old = await startOnDefault();
    await runsOnce(old, key);

    const { message } = await errorOf(open(mongoBackend(settings())));
    const dbName = printed(message, /keep their locks: set options\.dbName to "(\w+)"/);

    const upgraded = await open(mongoBackend({ ...settings(), options: { dbName } }));
    await expectExclusion(old, upgraded);
    expect(await runsOnce(upgraded, key)).toBe(false);
  });

  it('a named database shares no record with an unrelated application', async () => {
    const unrelated = await startOnDefault();
    await runsOnce(unrelated, 'invoices');
    const { message } = await errorOf(service());
    expect(message).toContain(`set it to the database of your application. ${STOP_ALL}`);

    const locks = await service({ dbName: 'shop' });
    await expectExclusion(locks, await service({ dbName: 'shop' }));
    expect(await runsOnce(locks, 'invoices')).toBe(true);
  });

  it('the CLI joins an application that names no database', async () => {
    const locks = await startOnDefault();
    const skip = (url: string) =>
      new Command(['run', 'seat', '--skip', '--', 'echo', 'ran'], { NESTLOCK_URL: url }).ended;

    await locks.run('seat', async () => {
      const { stderr } = await skip(urlWith(''));
      const database = printed(stderr, /"(\w+)" if it has named none/);
      expect(await skip(urlWith(database))).toMatchObject({ code: 0, stdout: '' });
    });
  });
});

describe('ZooKeeper', () => {
  const zookeeper = useServer(startZooKeeper);
  const service = (options: Omit<ZooKeeperBackendOptions, 'connect'>) =>
    open(zookeeperBackend({ connect: zookeeper().connectString, ...LONG_TIMEOUT_OPTIONS, ...options }));

  it('an instance that lacks "auth" joins the others instead of choosing another root', async () => {
    const options = { root: '/shop', auth: 'shop:secret' };
    const neighbour = await service(options);
    await neighbour.run('seat', () => undefined);

    const { message } = await errorOf(service({ root: '/shop' }));
    expect(message).toContain('check "auth". Choose another "root" only if the node belongs to another application');
    await expectExclusion(await service(options), neighbour);
  });

  it('the printed recipe has shared locks once all clients use it', async () => {
    const old = await service({ curator: 'mutex' });
    const { message } = await errorOf(old.acquire('seat', { mode: 'shared' }));
    expect(message).toContain('applies to all keys of the backend. First stop all clients of those keys');
    const options = evaluate<object>(printed(message, /permits need (\{.*?\})/));

    const reader = await service(options);
    const held = await old.acquire('seat');
    await expect(reader.acquire('seat')).rejects.toThrow(/same recipe everywhere\. Choose another "root" only if/);
    await held.release();
    await old.close();

    const writer = await service(options);
    await reader.run('seat', async () => expect(await writer.tryAcquire('seat')).toBeNull(), { mode: 'shared' });
  });
});
