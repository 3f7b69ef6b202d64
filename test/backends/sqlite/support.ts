import { once } from 'node:events';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { loadSqlite } from '../../../lib/backends/sqlite/database';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import type { LockServiceOptions } from '../../../lib/core/options';
import { spawnScript } from '../../support/processes/spawn';
import { Worker } from '../../support/processes/worker';
import type { Attempt } from './attempt.fixture';

/** A lock that only its ttl frees comes too late for those who wait. */
const DEFAULTS = { ttl: '60s', waitTimeout: '40s', maxLocalHandoffs: 0 } as const;

const toClose: (() => unknown)[] = [];

afterEach(async () => {
  const errors: unknown[] = [];
  for (const close of toClose.splice(0).reverse()) {
    try {
      await close();
    } catch (error) {
      errors.push(error); // the others are closed all the same
    }
  }
  if (errors.length > 0) throw errors[0];
});

/** Closes something after the test. */
export function closeLater(close: () => unknown): void {
  toClose.push(close);
}

/** The path of a file that does not exist yet, in a folder of its own. */
export function newFile(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'nestlock-sqlite-')));
  closeLater(() => rmSync(folder, { recursive: true, force: true }));
  return join(folder, 'locks.db');
}

/** A service in this process, which is not open yet. */
export function serviceOn(file: string, init: Partial<LockServiceInit> = {}): LockService {
  const service = new LockService({
    backend: sqliteBackend({ file, commandTimeout: '10s', locationWarning: false }), // the tests may run in a container
    ...DEFAULTS,
    shutdownTimeout: 0,
    ...init,
  });
  closeLater(() => service.close());
  return service;
}

/** A service in a process of its own. */
export async function workerOn(
  file: string,
  options: LockServiceOptions = {},
  before: readonly string[] = [],
): Promise<Worker> {
  const worker = await Worker.start(['sqlite', { file }], { ...DEFAULTS, ...options }, {}, before);
  closeLater(async () => {
    await worker.close();
    expect(worker.uncaught).toEqual([]);
  });
  return worker;
}

/** What a new process says that boots, and tries to get the lock `k`. */
export async function attemptOn(
  file: string,
  before: readonly string[] = [],
  ...options: '--location-warning'[]
): Promise<Attempt> {
  const child = spawnScript(join(__dirname, 'attempt.fixture.ts'), [file, ...options], {}, [], before);
  const [attempt] = (await once(child, 'message')) as [Attempt];
  return attempt;
}

/** Runs SQL on a file, as another application does. Creates the file if there is none. */
export function writeSql(file: string, sql: string): void {
  const database = new (loadSqlite())(':memory:');
  database.exec(`ATTACH '${file}' AS other; ${sql}`);
  database.close();
}
