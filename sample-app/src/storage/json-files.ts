// JSON files take the place of your database or remote API. The files have no transactions, so concurrent updates need a lock.
import { randomUUID } from 'node:crypto';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

const DIRECTORY = 'data';

/** Reads a file. Returns `undefined` if the file does not exist. */
export async function readJson<T>(name: string): Promise<T | undefined> {
  try {
    return JSON.parse(await readFile(join(DIRECTORY, name), 'utf8')) as T;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Replaces a file atomically, so that readers without a lock never see a partial write. */
export async function writeJson(name: string, value: unknown): Promise<void> {
  const temporary = join(DIRECTORY, `${randomUUID()}.tmp`);
  await mkdir(DIRECTORY, { recursive: true });
  await writeFile(temporary, JSON.stringify(value));
  await rename(temporary, join(DIRECTORY, name));
}
