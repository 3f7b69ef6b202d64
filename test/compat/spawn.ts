import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { spawnScript } from '../support/processes/spawn';
import type { Version } from './versions';

/** Runs a file of this folder in a process of its own, where `nestlock` is that version. */
export async function spawnIn(
  version: Version,
  file: string,
  args: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
): Promise<ChildProcess> {
  const path = join(await version.project(), 'compat', file);
  // By the path in the project, since that decides what is imported.
  return spawnScript(path, args, { ...env, NODE_PRESERVE_SYMLINKS: '1', NODE_PRESERVE_SYMLINKS_MAIN: '1' });
}
