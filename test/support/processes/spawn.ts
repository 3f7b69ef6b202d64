import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { closeInheritedFds } from '../servers/close-inherited-fds';
import { childEnv } from './child-env';

/**
 * Runs a TypeScript file in a child process that has an IPC channel and inherits no other file descriptors.
 *
 * @param flags - Node.js command-line flags
 * @param before - a command prefix, such as `nsenter` with its arguments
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
  const script = `${closeInheritedFds(4)}; exec "$0" "$@"`; // descriptor 3 is the IPC channel
  return spawn('/bin/bash', ['-c', script, ...command], { env, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
}

/** Returns the first message of a child process, and kills the process. @throws Error with its stderr if the process exits first */
export async function reportOf<T>(child: ChildProcess): Promise<T> {
  const died = Promise.all([text(child.stderr!), once(child, 'exit')]).then(([stderr]) => new Error(stderr));
  const result = await Promise.race([once(child, 'message') as Promise<[T]>, died]);
  child.kill('SIGKILL');
  if (result instanceof Error) throw result;
  return result[0];
}
