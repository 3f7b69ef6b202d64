import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { cache } from './npm';

/** Returns a folder that is filled once and cached between test runs. Safe to call from several test files at the same time. */
export async function cachedFolder(name: string, fill: (folder: string) => Promise<unknown>): Promise<string> {
  const folder = join(cache, name);
  if (existsSync(folder)) return folder;
  await mkdir(cache, { recursive: true });
  const made = await mkdtemp(`${folder}-`);
  try {
    await fill(made);
    await rename(made, folder).catch((error: unknown) => {
      if (!existsSync(folder)) throw error; // if it exists, another test file has created it first
    });
    return folder;
  } finally {
    await rm(made, { recursive: true, force: true });
  }
}
