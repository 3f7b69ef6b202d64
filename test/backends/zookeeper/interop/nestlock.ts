import { join } from 'node:path';
import { LockWorker, type WorkerOptions } from './worker';

export interface NestlockOptions extends WorkerOptions {
  readonly curator?: 'readWrite' | 'mutex';
}

/** The parent node of all locks. */
export const ROOT = '/locks';

/** Runs a TypeScript file, and compiles it and its imports with SWC, as Jest does. */
const SCRIPT = `
  const { transformFileSync } = require('@swc/core');
  const options = { swcrc: false, jsc: { target: 'es2022', parser: { syntax: 'typescript' } }, module: { type: 'commonjs' } };
  require.extensions['.ts'] = (module, file) => module._compile(transformFileSync(file, options).code, file);
  require(process.argv[1]);`;

/** Starts a child process that uses nestlock: "read" is shared, "mutex" and "write" are exclusive. A lock's path is ROOT/key. */
export function startNestlock(connectString: string, options: NestlockOptions = {}): Promise<LockWorker> {
  const { sessionTimeout = 10_000, curator = 'readWrite' } = options;
  return LockWorker.start([
    ...[process.execPath, '-e', SCRIPT, join(__dirname, 'nestlock.fixture.ts')],
    JSON.stringify({ connect: connectString, sessionTimeout, curator, root: ROOT, commandTimeout: '30s' }),
  ]);
}
