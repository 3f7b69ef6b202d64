import { execFile } from 'node:child_process';
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const ROOT = join(__dirname, '../..');

/** Copies the files that a clone would have if all changes were committed, without the Git history. */
export async function copyWorkingTree(folder: string): Promise<void> {
  // Git rejects a checkout of another user, as in a container that runs as root. The tests already run its code.
  const trust = ['-c', `safe.directory=${ROOT}`];
  const args = [...trust, 'ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  const { stdout } = await promisify(execFile)('git', args, { cwd: ROOT });
  const paths = stdout.split('\0').filter((path) => path !== '' && existsSync(join(ROOT, path)));
  for (const path of paths) cpSync(join(ROOT, path), join(folder, path));
}
