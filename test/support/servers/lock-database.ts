import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openDatabase } from '../../../lib/backends/sqlite/database';

/** A database file for `sqliteBackend`. `pause()` blocks it, like a process that was suspended during a write transaction. */
export class LockDatabase {
  readonly folder = mkdtempSync(join(tmpdir(), 'nestlock-sqlite-'));
  readonly url = join(this.folder, 'locks.db');
  readonly #database = openDatabase(this.url);

  /** @throws if another process still writes after `wait` ms. The wait blocks the event loop */
  pause(wait = 10_000): void {
    this.#database.exec(`PRAGMA busy_timeout = ${wait}; BEGIN IMMEDIATE`);
  }

  resume(): void {
    this.#database.exec('ROLLBACK');
  }

  /** Reads from the file the keys of the locks that are held or have waiters. */
  keys(): string[] {
    const rows = this.#database.prepare("SELECT key FROM lock WHERE key <> ''").all() as { key: string }[];
    return Array.from(rows, ({ key }) => key);
  }

  async stop(): Promise<void> {
    this.#database.close();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
