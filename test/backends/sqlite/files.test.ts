import fs, { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { openDatabase } from '../../../lib/backends/sqlite/database';
import { LockConfigError } from '../../../lib/core/errors';
import type { Lock } from '../../../lib/core/lock';
import { Mount, whereMountsWork } from '../../support/servers/mount';
import { program } from '../../support/servers/program';
import { until } from '../../support/servers/until';
import { unprivilegedUser } from '../../support/servers/unprivileged-user';
import { attemptOn, closeLater, newFile, serviceOn, workerOn, writeSql } from './support';

const PAGE = 2_048;

const errorOf = (work: Promise<unknown>): Promise<unknown> => work.catch((error: unknown) => error);

/** Expects that startup and acquisition both fail, with an error that names the file and the remedy. */
async function expectRefusal(file: string, cure: string): Promise<void> {
  const locks = serviceOn(file);
  for (const error of [await errorOf(locks.open()), await errorOf(locks.acquire('k'))]) {
    expect(error).toBeInstanceOf(LockConfigError);
    expect((error as Error).message).toContain(file);
    expect((error as Error).message).toContain(cure);
  }
}

describe('a path that cannot be the file of locks', () => {
  it('is in a folder that does not exist', async () => {
    const folder = join(dirname(newFile()), 'none');
    const locks = serviceOn(join(folder, 'locks.db'));
    await expect(locks.open()).rejects.toThrow(`There is no folder ${folder}`);
    await expect(locks.acquire('k')).rejects.toThrow(`There is no folder ${folder}`);
    mkdirSync(folder);
    await (await locks.acquire('k')).release();
  });

  it('is a folder', async () => {
    const file = newFile();
    mkdirSync(file);
    await expectRefusal(file, 'folder');
  });

  it.each(['short', 'long '.repeat(PAGE)])('is a text, which stays as it is: %#', async (text) => {
    const file = newFile();
    writeFileSync(file, text);
    await expectRefusal(file, 'Give the locks a file of their own');
    expect(readFileSync(file, 'utf8')).toBe(text);
  });

  it.each(['DELETE', 'WAL'])(
    'is the database of another application, which stays as it is, in mode %s',
    async (mode) => {
      const file = newFile();
      writeSql(
        file,
        `PRAGMA other.journal_mode = ${mode}; CREATE TABLE other.lock (key, entry); INSERT INTO other.lock VALUES (1, 2)`,
      );
      const before = readFileSync(file);
      await expectRefusal(file, 'Give the locks a file of their own');
      expect(readFileSync(file)).toEqual(before);
      expect(readdirSync(dirname(file))).toEqual(['locks.db']);
    },
  );

  it('is the file of a newer release', async () => {
    const file = newFile();
    const locks = serviceOn(file);
    await locks.run('k', () => undefined);
    await locks.close();
    writeSql(file, 'PRAGMA other.user_version = 2');
    await expectRefusal(file, 'Update this one');
  });
});

describe('a damaged file', () => {
  const CURE = 'It is damaged. End all processes that use it, and move it away';

  it('is refused at boot if its beginning is damaged', async () => {
    const file = newFile();
    openDatabase(file).close();
    writeFileSync(file, readFileSync(file).fill('garbage', 100));
    await expectRefusal(file, CURE);
  });

  it('gives no lock to a second holder, whichever page is damaged', async () => {
    const file = newFile();
    const locks = serviceOn(file);
    const keys = Array.from({ length: 40 }, (_, i) => `key ${i}`);
    await Promise.all(keys.map((key) => locks.acquire(key)));
    const database = openDatabase(file);
    database.prepare('PRAGMA wal_checkpoint').get();
    database.close();
    const intact = readFileSync(file);
    const pages = intact.length / PAGE;
    expect(pages).toBeGreaterThan(5);
    let refusals = 0;
    for (let page = 1; page < pages; page++) {
      const damaged = newFile();
      writeFileSync(damaged, Buffer.from(intact).fill('garbage', page * PAGE, (page + 1) * PAGE));
      const others = serviceOn(damaged);
      for (const key of keys) {
        const answer = await errorOf(others.tryAcquire(key));
        if (answer === null) continue;
        expect(answer).toBeInstanceOf(LockConfigError);
        expect((answer as Error).message).toContain(`The file ${damaged} cannot keep locks`);
        expect((answer as Error).message).toContain(CURE);
        refusals++;
      }
    }
    expect(refusals).toBeGreaterThanOrEqual(keys.length);
  });
});

it('a damaged entry of one key is refused with the cure, and does no harm to other keys', async () => {
  const file = newFile();
  const locks = serviceOn(file);
  await locks.open();
  writeSql(file, "INSERT INTO other.lock VALUES ('nestlock:bad', 'garbage')");
  const [bad, good] = await Promise.all([errorOf(locks.acquire('bad')), errorOf(locks.acquire('good'))]);
  expect(bad).toBeInstanceOf(LockConfigError);
  expect((bad as Error).message).toContain('It is damaged');
  expect(good).toMatchObject({ held: true });
});

describe('a process without the right to write', () => {
  const nobody = unprivilegedUser('nobody');
  /** A command prefix that drops root's right to write to any file. Root can still read a checkout in another user's home. */
  const before = nobody ? ['setpriv', '--bounding-set=-dac_override', '--'] : [];
  const CURE = 'All processes need write access to the file, to its "-wal" and "-shm" files, and to its folder';

  it.each([
    ['the file', 0o444, 0o755],
    ['the folder', 0o644, 0o555],
  ])('into %s is told so, and has no lock', async (_, ofFile, ofFolder) => {
    const file = newFile();
    const locks = serviceOn(file);
    await locks.run('k', () => undefined);
    await locks.close();
    expect(await attemptOn(file, before)).toEqual({ atBoot: undefined, ofLock: undefined, warnings: [] });
    if (nobody) for (const each of [file, dirname(file)]) fs.chownSync(each, nobody.uid, nobody.gid);
    fs.chmodSync(file, ofFile);
    fs.chmodSync(dirname(file), ofFolder);
    const { atBoot, ofLock } = await attemptOn(file, before);
    fs.chmodSync(dirname(file), 0o755);
    for (const error of [atBoot, ofLock]) {
      expect(error).toContain('LockConfigError');
      expect(error).toContain(file);
      expect(error).toContain(CURE);
    }
  });

  it('is told so at boot even while others use the file', async () => {
    const file = newFile();
    await serviceOn(file).acquire('k');
    if (nobody) fs.chownSync(file, nobody.uid, nobody.gid);
    fs.chmodSync(file, 0o444);
    const { atBoot } = await attemptOn(file, before);
    expect(atBoot).toContain(CURE);
  });
});

whereMountsWork(it)('locks are unavailable while the disk is full, and work again when there is space', async () => {
  const disk = await Mount.inMemory('512k');
  closeLater(() => disk.stop());
  const [file, ballast] = [join(disk.folder, 'locks.db'), join(disk.outside, 'ballast')];
  const fill = (): void => {
    expect(() => {
      for (;;) writeFileSync(ballast, Buffer.alloc(4_096), { flag: 'a' });
    }).toThrow('ENOSPC');
  };
  fill();
  const FULL = `The file ${file} cannot keep locks at the moment: database or disk is full`;
  const { atBoot, ofLock, warnings } = await attemptOn(file, disk.enter);
  expect(atBoot).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining(FULL)]);
  expect(ofLock).toContain(`LockUnavailableError: The lock could not be acquired: ${FULL}`);
  rmSync(ballast);
  const [holder, other] = await Promise.all([workerOn(file, {}, disk.enter), workerOn(file, {}, disk.enter)]);
  const token = await holder.ask('acquire', 'k', {});
  fill();
  const lasting = async (): Promise<void> => {
    for (let i = 0; ; i++) await other.ask('acquire', `key ${i}`, { minHold: '1m' });
  };
  await expect(lasting()).rejects.toMatchObject({ name: 'LockUnavailableError' });
  expect(await holder.ask('find', 'k')).toMatchObject({ held: true });
  rmSync(ballast);
  expect(await other.ask('tryAcquire', 'k')).toBeUndefined();
  await holder.ask('release', 'k');
  expect(BigInt(await other.ask('acquire', 'k', {}))).toBeGreaterThan(BigInt(token));
});

describe('a file system that several machines may share', () => {
  const REFUSED = 'cannot keep locks, since several machines may share its file system. Use a local disk';

  // Each number is the file system type that statfs(2) reports.
  it.each([
    ['NFS', 0x6969],
    ['SMB', 0xfe534d42],
    ['CIFS', 0xff534d42],
    ['9p', 0x01021997],
    ['FUSE', 0x65735546],
    ['Ceph', 0x00c36400],
    ['Lustre', 0x0bd00bd0],
  ])('is refused: %s', async (_, type) => {
    const file = newFile();
    const statfs = jest.spyOn(fs, 'statfsSync').mockReturnValue({ type } as fs.StatsFs);
    closeLater(() => statfs.mockRestore());
    await expectRefusal(file, REFUSED);
    await expectRefusal(file, 'In WSL, use a path outside /mnt, such as ~/locks.db');
    expect(readdirSync(dirname(file))).toEqual([]);
  });

  whereMountsWork(it)('is refused if it is real', async () => {
    const bindfs = await program('bindfs', 'bindfs');
    const disk = await Mount.start(`${bindfs} "$0" "$0"`);
    closeLater(() => disk.stop());
    const file = join(disk.folder, 'locks.db');
    const { atBoot, ofLock } = await attemptOn(file, disk.enter);
    for (const error of [atBoot, ofLock]) expect(error).toContain(`LockConfigError: The file ${file} ${REFUSED}`);
  });

  whereMountsWork(it)('is refused if only the file is there, behind a link', async () => {
    const bindfs = await program('bindfs', 'bindfs');
    const disk = await Mount.start(`${bindfs} "$0" "$0"`);
    closeLater(() => disk.stop());
    const link = newFile();
    fs.symlinkSync(join(disk.folder, 'locks.db'), link);
    for (const _ of ['that does not exist yet', 'that exists']) {
      const { atBoot, ofLock } = await attemptOn(link, disk.enter);
      for (const error of [atBoot, ofLock]) expect(error).toContain(REFUSED);
      writeFileSync(join(disk.outside, 'locks.db'), '');
    }
  });
});

describe('a file that is in use', () => {
  const WAYS: Record<string, (file: string) => void> = {
    deleted: (file) => rmSync(file),
    'deleted with all that belongs to it': (file) => ['', '-wal', '-shm'].forEach((end) => rmSync(file + end)),
    replaced(file) {
      writeFileSync(`${file}.new`, '');
      renameSync(`${file}.new`, file);
    },
  };

  it.each(Object.entries(WAYS))('is %s: its holder is told, and the next one has a greater token', async (_, harm) => {
    const file = newFile();
    const [locks, other] = [serviceOn(file), await workerOn(file)];
    const lock = await locks.acquire('k');
    harm(file);
    await until('the loss', () => !lock.held, 20_000); // long before a renewal would detect the loss
    expect(() => lock.assertHeld()).toThrow('the store has granted it to another caller, or has no record of it');
    expect(BigInt(await other.ask('acquire', 'k', {}))).toBeGreaterThan(lock.fencingToken);
    expect(await locks.tryAcquire('k')).toBeNull();
    await other.ask('release', 'k');
    await lock.release();
  });

  it('is robbed of what belongs to it: its holder is told, and the lock is free when that has released it', async () => {
    const file = newFile();
    const [locks, other] = [serviceOn(file), await workerOn(file)];
    const lock = await locks.acquire('k');
    for (const end of ['-wal', '-shm']) rmSync(file + end);
    await sleep(150); // a process checks its files at most every 100 ms
    const next = other.ask('acquire', 'k', {});
    await until('the loss', () => !lock.held, 20_000); // long before a renewal would detect the loss
    await lock.release();
    expect(BigInt(await next)).toBeGreaterThan(lock.fencingToken);
    await other.ask('release', 'k');
  });

  it.each(Object.entries(WAYS))('is %s: those who wait get the lock, one after the other', async (_, harm) => {
    const file = newFile();
    const [holder, ...waiters] = [serviceOn(file), serviceOn(file), serviceOn(file)];
    const lock = await holder.acquire('k');
    let held = 0;
    const section = async (next: Lock): Promise<bigint> => {
      expect(++held).toBe(1);
      await new Promise(setImmediate);
      held--;
      return next.fencingToken;
    };
    const waiting = waiters.map((each) => each.run('k', section));
    await until('two waiters', async () => (await holder.inspect('k')).waiters === 2);
    harm(file);
    const tokens = await Promise.all(waiting);
    expect(lock.held).toBe(false);
    for (const token of tokens) expect(token).toBeGreaterThan(lock.fencingToken);
  });
});

it.each<[unknown, string]>([
  [
    undefined,
    'Expected "file" to be the path of a file such as "locks.db", got undefined. Is an environment variable unset?',
  ],
  ['', 'got "". Is an environment variable unset?'],
  ['undefined', 'got "undefined". Is an environment variable unset?'],
  [':memory:', 'Expected "file" to be the path of a file such as "locks.db", or use memoryBackend(), got ":memory:"'],
  ['sqlite::memory:', 'Expected "file" to be the path of a file'],
  ['file:locks.db?mode=ro', 'Expected "file" to be the path of a file'],
  [5, 'Expected "file" to be the path of a file such as "locks.db", got 5'],
  [null, 'Expected the options of sqliteBackend to be an object, got null'],
  [{}, 'Expected "file" to be the path of a file such as "locks.db", got undefined'],
  [{ file: undefined }, 'Is an environment variable unset?'],
  [{ path: 'locks.db' }, 'Unknown option "path" of sqliteBackend. Did you mean "file"?'],
  [{ file: 'locks.db', comandTimeout: 1_000 }, 'Did you mean "commandTimeout"?'],
  [
    { file: 'locks.db', commandTimeout: 0 },
    'Expected "commandTimeout" to be a duration of at least 10 ms, with a unit, such as "30s" or "5m", got 0',
  ],
  [{ file: 'locks.db', commandTimeout: 'soon' }, 'Expected "commandTimeout" to be a duration of at least 10 ms'],
])('sqliteBackend(%j) is refused', (target, message) => {
  const create = (): unknown => sqliteBackend(target as string);
  expect(create).toThrow(LockConfigError);
  expect(create).toThrow(message);
});
