import type { StdioOptions } from 'node:child_process';
import { fstatSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { devNull } from 'node:os';

/**
 * Inherited file descriptors to pass on to the command, as in `3<file`.
 * They are listed at startup, before a driver opens its own.
 */
export const INHERITED_FDS: readonly number[] = inheritedFds();

type FileType = 'inherit' | 'ignore' | 'pipe' | 'ipc';

let nullFd: number | undefined;

/**
 * Builds the `stdio` option for a child process.
 *
 * The ZooKeeper driver leaks its sockets to child processes, and cannot reconnect while a child has them open.
 * So the child gets the null device in place of each socket.
 */
export function stdioFor(first: readonly FileType[], inherited = INHERITED_FDS): StdioOptions {
  nullFd ??= openSync(devNull, 'r+');
  const files: (FileType | number)[] = [...first];
  for (const fd of [...openFiles().filter(isSocket), ...inherited]) {
    while (files.length <= fd) files.push('ignore');
    if (fd >= first.length) files[fd] = inherited.includes(fd) ? fd : nullFd;
  }
  return files;
}

function openFiles(): readonly number[] {
  try {
    return readdirSync('/dev/fd').map(Number);
  } catch {
    return []; // Windows has no /dev/fd
  }
}

function isSocket(fd: number): boolean {
  try {
    return fstatSync(fd, { bigint: true }).isSocket();
  } catch {
    return false; // the descriptor that listed /dev/fd is already closed
  }
}

/** Lists the file descriptors that are open at startup, except those that Node opened for itself. */
function inheritedFds(): readonly number[] {
  if (process.platform !== 'linux') return [];

  const own = targetsOf('self');
  const parent = new Set(targetsOf(process.ppid).values());

  /** Detects Node's internal pipes: this process has both ends, and its parent has neither. */
  const isOwnPipe = (fd: number, target: string): boolean => {
    if (parent.has(target)) return false;
    return [...own].some(([otherFd, otherTarget]) => otherTarget === target && modeOf(otherFd) !== modeOf(fd));
  };
  const isInherited = (fd: number, target: string): boolean => {
    if (fd <= 2 || target.startsWith('anon_inode:')) return false;
    return !(target.startsWith('pipe:') && isOwnPipe(fd, target));
  };

  return [...own].filter(([fd, target]) => isInherited(fd, target)).map(([fd]) => fd);
}

function targetsOf(process: number | 'self'): ReadonlyMap<number, string> {
  const folder = `/proc/${process}/fd`;
  try {
    const targets = new Map<number, string>();
    for (const fd of readdirSync(folder)) {
      const target = targetOf(`${folder}/${fd}`);
      if (target !== undefined) targets.set(Number(fd), target);
    }
    return targets;
  } catch {
    return new Map(); // the process belongs to another user
  }
}

/**
 * Returns the target of a file descriptor, or `undefined` if it is closed.
 * The descriptor that listed /proc/self/fd is closed by now.
 */
function targetOf(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}

/** Returns the access mode of a file descriptor: read, write or both. */
function modeOf(fd: number): number {
  const info = readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8');
  const flags = /^flags:\s*(\d+)/m.exec(info)?.[1];
  return Number(flags) % 4;
}
