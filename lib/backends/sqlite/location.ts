import { existsSync, lstatSync, readFileSync, readlinkSync, realpathSync, statfsSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, resolve } from 'node:path';
import { LockConfigError } from '../../core/errors';
import { STOP_ALL_INSTANCES } from '../../core/runtime/manual';
import { adviceText } from '../kit/advice';

// File system types, as statfs(2) reports them on Linux.
/** ext2 to ext4, XFS, Btrfs, ZFS, tmpfs, ramfs, F2FS, bcachefs, JFS, ReiserFS, UBIFS and eCryptfs. */
const LOCAL = 'ef53 58465342 9123683e 2fc12fc1 1021994 858458f6 f2f52010 ca451a4e 3153464a 52654973 24051905 f15f';
/** NFS, SMB (three types), 9p, FUSE, Ceph, Lustre, AFS, OCFS2, GFS2 and VirtualBox shared folders. */
const NETWORKED = '6969 517b ff534d42 fe534d42 1021997 65735546 c36400 bd00bd0 5346414f 7461636f 1161970 786f4256';
/** OverlayFS and aufs, which hold the writable layer of a container. */
const CONTAINER = '794c7630 61756673';

/**
 * Returns the file system type of the file or, if the file is missing, of its folder.
 * Returns `undefined` outside Linux.
 */
function fileSystemOf(file: string): string | undefined {
  const found = [file, dirname(file)].find(existsSync);
  return process.platform === 'linux' && found !== undefined ? statfsSync(found).type.toString(16) : undefined;
}

const isOn = (types: string, file: string): boolean => types.split(' ').includes(fileSystemOf(file) ?? '');

/** Resolves all symbolic links in an absolute path, even if the file or the target of a link does not exist yet. */
export function realPathOf(path: string): string {
  try {
    return realpathSync.native(path);
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
    if (!isMissing || dirname(path) === path) return path; // opening the file reports the error

    const folder = realPathOf(dirname(path));
    const isLink = lstatSync(path, { bigint: true, throwIfNoEntry: false })?.isSymbolicLink();
    return isLink ? realPathOf(resolve(folder, readlinkSync(path))) : join(folder, basename(path));
  }
}

/**
 * Checks the file's location. `file` must be free of symlinks.
 *
 * @throws LockConfigError if locks there might not exclude other processes
 */
export function checkLocation(file: string): void {
  if (!existsSync(dirname(file))) {
    throw new LockConfigError(`There is no folder ${dirname(file)} for the file of the locks.`);
  }

  const stat = statSync(file, { bigint: true, throwIfNoEntry: false });
  if (stat?.isDirectory()) {
    throw new LockConfigError(`${file} is a folder. Name a file in it, such as ${join(file, 'locks.db')}.`);
  }

  if (isOn(NETWORKED, file)) {
    throw new LockConfigError(
      `The file ${file} cannot keep locks, since several machines may share its file system. ` +
        'Use a local disk, or a volume for containers. In WSL, use a path outside /mnt, such as ~/locks.db. ' +
        'For several machines, use another backend.',
    );
  }

  const isMountedAlone = fileSystemOf(file) !== fileSystemOf(dirname(file));
  const hasHardLinks = (stat?.nlink ?? 1n) > 1n;
  if (isMountedAlone || hasHardLinks) {
    throw new LockConfigError(
      `The file ${file} cannot keep locks under two names, since SQLite finds its "-wal" and "-shm" files by name. ` +
        'Use one name and, in containers, mount the folder, not only the file.',
    );
  }
}

/**
 * Returns a warning if other instances of the application probably use another file, or if the file system may not
 * support locking.
 *
 * @param path - the path that the user has configured
 * @param file - the same path, with symbolic links resolved
 */
export function locationWarning(path: string, file: string): string | undefined {
  const type = fileSystemOf(file);
  const optOut = adviceText({ inCode: ' If the location is intended, set "locationWarning" to false.', inCommand: '' });
  const warning = (problem: string, advice: string): string =>
    `The lock file ${file} ${problem}. ${advice}. ${STOP_ALL_INSTANCES}${optOut}`;

  if (isOn(CONTAINER, file) || isInEmptyDir(file)) {
    const advice = 'On one machine, put the file on a shared volume. For several machines or pods, use another backend';
    return warning('is private to this container or pod, so its locks do not exclude other replicas', advice);
  }

  const mayBeRemote = type === undefined ? file.startsWith('\\\\') : !isOn(LOCAL, file);
  if (mayBeRemote) {
    const advice = 'Use a local disk or, with Docker Desktop, a named volume instead of a bind mount';
    const shownType = type ? ` (0x${type})` : '';
    return warning(`is not on a known local file system${shownType}, so locking may fail`, advice);
  }

  const advice = 'Use an absolute path outside the directories that a deployment replaces';
  if (!isAbsolute(path) && process.env['NODE_ENV'] === 'production') {
    return warning('has a relative path, so processes in other working directories use other files', advice);
  }
  if (isInCurrentRelease(path, file)) {
    return warning('is inside the "current" release, so the next release will use another file', advice);
  }
  return undefined;
}

/** Checks whether the path leads through a symlink named "current", and the file is inside that link's target. */
function isInCurrentRelease(path: string, file: string): boolean {
  // Capistrano, PM2 and Deployer point the symlink "current" at each new release.
  const current = /^.*[\\/]current(?=[\\/])/.exec(path)?.[0];
  if (!current) return false;

  const isLink = lstatSync(current, { bigint: true, throwIfNoEntry: false })?.isSymbolicLink();
  if (!isLink) return false;

  const release = realPathOf(resolve(current));
  return file.startsWith(join(release, '/'));
}

/** Checks whether the file is in a Kubernetes `emptyDir` volume, which belongs to one pod. */
function isInEmptyDir(file: string): boolean {
  const mounts = existsSync('/proc/self/mountinfo') ? readFileSync('/proc/self/mountinfo', 'utf8') : '';
  const volumes = [...mounts.matchAll(/kubernetes\.io~empty-dir\S* (\/\S+)/g)];
  return volumes.some(([, mountPoint]) => file.startsWith(`${mountPoint}/`));
}
