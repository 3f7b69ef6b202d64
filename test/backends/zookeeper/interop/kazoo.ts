import { join } from 'node:path';
import { file } from '../../../support/servers/program';
import { LockWorker, type WorkerOptions } from './worker';

export interface KazooOptions extends WorkerOptions {
  /** kazoo's `extra_lock_patterns`: substrings that identify the lock nodes of other libraries, which kazoo then waits for. */
  readonly lockPatterns?: readonly string[];
  /** Replaces `__lock__` in the node names of "mutex" locks, through a subclass of `Lock`. */
  readonly nodeName?: string;
}

/** Finds the Python interpreter that Debian's packages are installed for, which may not be the first in PATH. */
export async function pythonWithKazoo(): Promise<string> {
  await file('/usr/lib/python3/dist-packages/kazoo/client.py', 'python3-kazoo');
  return file('/usr/bin/python3', 'python3');
}

/** Starts a child process that uses the Python library kazoo: `Lock` for "mutex", `ReadLock` and `WriteLock`. */
export async function startKazoo(connectString: string, options: KazooOptions = {}): Promise<LockWorker> {
  const { sessionTimeout = 10_000, lockPatterns = [], nodeName = '' } = options;
  const python = await pythonWithKazoo();
  return LockWorker.start([
    ...[python, join(__dirname, 'kazoo_worker.py'), connectString, `${sessionTimeout}`, nodeName],
    ...lockPatterns,
  ]);
}
