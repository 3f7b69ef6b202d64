import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

/** The folder of the cached data directories. The path is relative to the working directory, which is always the repository root. */
const CACHE = resolve('node_modules/.cache/nestlock/new-databases');

/**
 * Creates the data directory of a new database. The first call runs `install`, which keeps two cores busy for seconds, and caches the
 * result. Later calls copy the cached directory.
 *
 * @param binary - the server executable, which is the cache key because each version creates different files
 */
export function newDatabase(binary: string, data: string, install: () => void): void {
  const { size, mtimeMs } = statSync(binary);
  const template = join(CACHE, `${binary.split('/').at(-1)}-${size}-${Math.floor(mtimeMs)}`);
  const owner = statSync(dirname(data)).uid;
  // Use the cached directory only if it has the right owner. Copying the project may have changed the owner.
  if (existsSync(template) && statSync(template).uid === owner) return copy(template, data);
  install();
  mkdirSync(CACHE, { recursive: true });
  copy(data, `${template}.${process.pid}`);
  try {
    renameSync(`${template}.${process.pid}`, template);
  } catch {
    rmSync(`${template}.${process.pid}`, { recursive: true, force: true }); // another test file filled the cache first
  }
}

/** Copies a folder with its owners and permissions, which the servers check. */
function copy(from: string, to: string): void {
  execFileSync('cp', ['-Rp', from, to]);
}
