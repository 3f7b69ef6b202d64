import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { spawnScript } from '../support/processes/spawn';
import type { Version } from './versions';

/** Runs a file of this folder in a child process in which `nestlock` resolves to the given version. */
export async function spawnIn(
  version: Version,
  file: string,
  args: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
): Promise<ChildProcess> {
  const path = join(await version.project(), 'compat', file);
  // Keeps Node.js from resolving symlinks, so that the script imports the version of nestlock that is installed in the project.
  return spawnScript(path, args, { ...env, NODE_PRESERVE_SYMLINKS: '1', NODE_PRESERVE_SYMLINKS_MAIN: '1' });
}
