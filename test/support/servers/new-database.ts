import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

/** In the repository, where all commands run. */
const CACHE = resolve('node_modules/.cache/nestlock/new-databases');

/**
 * Fills the folder of a new database: the first time by its installer, which takes seconds of both cores, then by a copy of
 * what that has made.
 *
 * @param binary - the server: another version has other files
 */
export function newDatabase(binary: string, data: string, install: () => void): void {
  const { size, mtimeMs } = statSync(binary);
  const template = join(CACHE, `${binary.split('/').at(-1)}-${size}-${Math.floor(mtimeMs)}`);
  const owner = statSync(dirname(data)).uid;
  // A copy of the project may have lost the owners of its files.
  if (existsSync(template) && statSync(template).uid === owner) return copy(template, data);
  install();
  mkdirSync(CACHE, { recursive: true });
  copy(data, `${template}.${process.pid}`);
  try {
    renameSync(`${template}.${process.pid}`, template);
  } catch {
    rmSync(`${template}.${process.pid}`, { recursive: true, force: true }); // another test file was first
  }
}

/** With owners and rights, which servers insist on. */
function copy(from: string, to: string): void {
  execFileSync('cp', ['-Rp', from, to]);
}
