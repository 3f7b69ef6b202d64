import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createBackend } from '../shop/backends';

export interface LockServer {
  /** The store's URL, or the file path for sqlite. */
  readonly url: string;
  stop(): Promise<void>;
}

/**
 * Creates a lock file in a temporary folder.
 *
 * @throws LockConfigError if the sqlite backend is unavailable
 */
export async function makeLockFile(): Promise<LockServer> {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-demo-'));
  const remove = () => rmSync(folder, { recursive: true, force: true });
  process.once('exit', remove);
  const url = join(folder, 'locks.db');
  const backend = createBackend('sqlite', { url });
  try {
    await backend.open?.();
    await backend.close?.();
  } catch (error) {
    // Remove the folder now, because the exit listener does not run if a signal terminates the process.
    remove();
    throw error;
  }
  return { url, stop: async () => remove() };
}
