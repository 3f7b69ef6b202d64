import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Returns the path of a new SQLite file, which is deleted when this process exits. */
export function temporaryFile() {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-bench-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 10 }));
  return join(folder, 'locks.db');
}
