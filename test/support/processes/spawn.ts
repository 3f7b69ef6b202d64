import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { closeInheritedFds } from '../servers/close-inherited-fds';
import { childEnv } from './child-env';

/**
 * Runs a file in TypeScript in a process of its own, which has a channel to us and nothing else of ours.
 *
 * @param flags - of Node.js
 * @param before - what goes before the command
 */
export function spawnScript(
  file: string,
  args: readonly string[],
  more: NodeJS.ProcessEnv = {},
  flags: readonly string[] = [],
  before: readonly string[] = [],
): ChildProcess {
  const env = childEnv(more);
  const command = [
    ...before,
    process.execPath,
    ...flags,
    '--require',
    join(__dirname, '../../../scripts/typescript.cjs'),
    file,
    ...args,
  ];
  const become = `${closeInheritedFds(4)}; exec "$0" "$@"`; // 3 is the way to us
  return spawn('/bin/bash', ['-c', become, ...command], { env, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
}
