import { join } from 'node:path';
import { LockWorker, type WorkerOptions } from './worker';

export interface NestlockOptions extends WorkerOptions {
  readonly curator?: 'readWrite' | 'mutex';
}

/** The parent node of all locks. */
export const ROOT = '/locks';

const LOADER = join(__dirname, '../../../../scripts/typescript.cjs');

/** Starts a child process that uses nestlock: "read" is shared, "mutex" and "write" are exclusive. A lock's path is ROOT/key. */
export function startNestlock(connectString: string, options: NestlockOptions = {}): Promise<LockWorker> {
  const { sessionTimeout = 10_000, curator = 'readWrite' } = options;
  return LockWorker.start([
    ...[process.execPath, '--require', LOADER, join(__dirname, 'nestlock.fixture.ts')],
    JSON.stringify({ connect: connectString, sessionTimeout, curator, root: ROOT, commandTimeout: '30s' }),
  ]);
}
