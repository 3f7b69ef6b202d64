import fs, { mkdirSync, readdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { sqliteBackend, type SqliteBackendOptions } from '../../../lib/backends/sqlite';
import { LockConfigError } from '../../../lib/core/errors';
import { Mount, whereMountsWork } from '../../support/servers/mount';
import { until } from '../../support/servers/until';
import { attemptOn, closeLater, EXT4, newFile, OVERLAY, serviceOn, workerOn } from './support';

afterEach(() => jest.restoreAllMocks());

function simulateFileSystem(type: number): void {
  jest.spyOn(fs, 'statfsSync').mockReturnValue({ type } as fs.StatsFs);
}

function simulateProduction(): void {
  jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: 'production' });
}

/** Opens a backend, and returns its startup warning and the location that it logs. */
async function start(file: string, options: Partial<SqliteBackendOptions> = {}) {
  const backend = sqliteBackend({ file, commandTimeout: '10s', ...options });
  closeLater(() => backend.close!());
  return { warning: await backend.open!(), place: backend.place };
}

/** Expects that neither the startup nor a lock creates the file, unless `locationWarning` is false. */
async function expectRefused(path: string, problem: string): Promise<void> {
  const refusal = { constructor: LockConfigError, message: expect.stringContaining(problem) };
  await expect(start(path)).rejects.toMatchObject(refusal);
  await expect(start(path)).rejects.toThrow('If the location is intended, set "locationWarning" to false');
  await expect(serviceOn(path, { backend: sqliteBackend(path) }).acquire('k')).rejects.toMatchObject(refusal);
  expect(readdirSync(dirname(path)).filter((name) => name.startsWith('locks.db'))).toEqual([]);

  expect((await start(path, { locationWarning: false })).warning).toBeUndefined();
  await expect(start(path)).rejects.toMatchObject(refusal); // an existing file is refused too
}

describe('the startup warning', () => {
  it.each([
    ['ext4', EXT4],
    ['XFS', 0x58465342],
    ['Btrfs', 0x9123683e],
    ['ZFS', 0x2fc12fc1],
    ['tmpfs', 0x01021994],
  ])('is absent on %s', async (_, type) => {
    simulateFileSystem(type);
    expect((await start(newFile())).warning).toBeUndefined();
  });

  it.each([
    ['OverlayFS outside production', OVERLAY, 'is private to this container'],
    ['a Docker Desktop bind mount', 0x6a656a63, 'is not on a known local file system (0x6a656a63)'],
    ['a Parallels shared folder', 0x7c7c6673, 'is not on a known local file system (0x7c7c6673)'],
    ['GPFS', 0x47504653, 'is not on a known local file system (0x47504653)'],
  ])('names the file on %s, unless locationWarning is false', async (_, type, problem) => {
    simulateFileSystem(type);
    const file = newFile();
    expect((await start(file)).warning).toContain(`The lock file ${file} ${problem}`);
    expect((await start(file, { locationWarning: false })).warning).toBeUndefined();
  });

  it('reports a relative path in production only', async () => {
    simulateFileSystem(EXT4);
    const file = newFile();
    const path = relative(process.cwd(), file);
    expect((await start(path)).warning).toBeUndefined();
    simulateProduction();
    for (const given of [path, `sqlite:${path}`])
      expect((await start(given)).warning).toContain(`${file} has a relative path`);
    for (const given of [file, `sqlite:${file}`, `file://${file}`])
      expect((await start(given)).warning).toBeUndefined();
  });

  whereMountsWork(it).each([
    [
      'a Kubernetes emptyDir',
      'kubernetes.io~empty-dir',
      [expect.stringContaining('is private to this container or pod')],
    ],
    ['another volume', 'kubernetes.io~local-volume', []],
  ])('tells %s by its mount', async (_, kind, warnings) => {
    const source = `"$0/volumes/${kind}/data"`;
    const disk = await Mount.start(`mount -t tmpfs none "$0" && mkdir -p ${source} && mount --bind ${source} "$0"`);
    closeLater(() => disk.stop());
    const attempt = await attemptOn(join(disk.folder, 'locks.db'), disk.enter, '--location-warning');
    expect(attempt).toEqual({ warnings });
  });

  it('does not turn a refused file system into a warning', async () => {
    simulateFileSystem(0x6969);
    await expect(start(newFile(), { locationWarning: false })).rejects.toThrow('several machines may share');
  });
});

describe('in production', () => {
  beforeEach(simulateProduction);

  it('a file that is private to a container is refused', async () => {
    simulateFileSystem(OVERLAY);
    const file = newFile();
    await expectRefused(file, `The lock file ${file} is private to this container`);
  });

  it('an unknown file system only causes a warning', async () => {
    simulateFileSystem(0x6a656a63);
    expect((await start(newFile())).warning).toContain('is not on a known local file system');
  });
});

describe('a deployment with the symbolic link "current"', () => {
  beforeEach(() => simulateFileSystem(EXT4));

  /** Creates the folder of the file, and the link "current" if it has a target. Returns the absolute path of the file. */
  function layOut(folder: string, target: string | undefined): string {
    const root = dirname(newFile());
    if (target) {
      mkdirSync(join(root, target), { recursive: true });
      symlinkSync(target, join(root, 'current'));
    }

    mkdirSync(join(root, folder), { recursive: true });
    return join(root, folder, 'locks.db');
  }

  it.each([
    ['through the link', 'current', 'releases/1'],
    ['through the link, with another layout', 'current', 'v1'],
    ['in the current release', 'releases/1', 'releases/1'],
    ['in a subfolder of the current release', 'releases/1/var/data', 'releases/1'],
    ['in a release that starts before the link points at it', 'releases/2', 'releases/1'],
  ])('refuses a file %s', async (_, folder, target) => {
    await expectRefused(layOut(folder, target), 'belongs to one release');
  });

  it.each([
    ['in the shared folder', 'shared', 'releases/1'],
    ['beside the releases', 'releases', 'releases/1'],
    ["in PM2's source directory, which a deployment keeps", 'current', 'source'],
    ['in a folder "releases" without the link', 'releases/1', undefined],
    ['in a folder "current" that is no link', 'current', undefined],
  ])('accepts a file %s', async (_, folder, target) => {
    expect((await start(layOut(folder, target))).warning).toBeUndefined();
  });

  function deploy(root: string, release: string): void {
    mkdirSync(join(root, release), { recursive: true });
    symlinkSync(join(root, 'shared'), join(root, release, 'data'));
    symlinkSync(release, join(root, 'next'));
    renameSync(join(root, 'next'), join(root, 'current'));
  }

  it('accepts a link to a shared folder, whose locks outlast the old release', async () => {
    const root = dirname(newFile());
    const path = join(root, 'current/data/locks.db');
    mkdirSync(join(root, 'shared'));
    deploy(root, 'releases/1');
    const locks = serviceOn(path);
    const lock = await locks.acquire('k');
    deploy(root, 'releases/2');
    rmSync(join(root, 'releases/1'), { recursive: true });
    expect(await start(path)).toEqual({ warning: undefined, place: `the file ${join(root, 'shared/locks.db')}` });
    expect(await serviceOn(path).tryAcquire('k')).toBeNull();
    expect(lock.held).toBe(true);
  });
});

describe('a symbolic link to the file', () => {
  it('may have a target that does not exist yet', async () => {
    const [file, first, second] = [newFile(), newFile(), newFile()];
    symlinkSync(relative(dirname(first), file), first);
    symlinkSync(first, second);
    expect((await start(second)).place).toBe(`the file ${file}`);
    expect(readdirSync(dirname(second))).toEqual(['locks.db']);
  });

  it('does not hide that "-wal" and "-shm" were deleted', async () => {
    const [file, link] = [newFile(), newFile()];
    symlinkSync(file, link);
    const locks = serviceOn(link);
    const lock = await locks.acquire('k', { ttl: '1h' });
    for (const suffix of ['-wal', '-shm']) rmSync(file + suffix);
    const other = await workerOn(link);
    const next = other.ask('acquire', 'k', {});
    await until('the loss', () => !lock.held, 20_000);
    await lock.release();
    expect(BigInt(await next)).toBeGreaterThan(lock.fencingToken);
    expect(await locks.tryAcquire('k')).toBeNull();
  });

  it('grants no lock if it is a loop', async () => {
    const link = newFile();
    symlinkSync(link, link);
    await expect(serviceOn(link, { backend: sqliteBackend(link) }).acquire('k')).rejects.toThrow('ELOOP');
  });
});
