import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Terminates the child processes when the run is interrupted. */
export const interruption = new AbortController();

/** Runs a command and returns its output. @throws Error with the last lines of stderr as its message, and the original error's `code` */
export async function outputOf(
  command: string,
  args: readonly string[],
  options: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv } = {},
): Promise<string> {
  try {
    const all = { ...options, signal: interruption.signal, maxBuffer: 2 ** 28 };
    return (await promisify(execFile)(command, args, all)).stdout;
  } catch (cause) {
    const { code, stderr, message } = cause as Error & { code?: unknown; stderr?: string };
    const end = (stderr || message).trim().split('\n').slice(-25).join('\n');
    throw Object.assign(new Error(end, { cause }), { code });
  }
}
