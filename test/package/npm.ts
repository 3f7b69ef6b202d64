import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const root = join(__dirname, '../..');

/** The folder for files that are cached between test runs. `npm ci` clears it. */
export const cache = join(root, 'node_modules/.cache/nestlock');

/** Avoids network requests for packages that are already in npm's cache. */
const OPTIONS = ['--prefer-offline', '--no-audit', '--no-fund', '--no-update-notifier'];

/** Runs npm, and rejects with its output if it fails. On Windows, npm is a script that needs a shell. */
export function npm(args: readonly string[], cwd: string): Promise<unknown> {
  return promisify(execFile)('npm', [...args, ...OPTIONS], { cwd, shell: process.platform === 'win32' });
}
