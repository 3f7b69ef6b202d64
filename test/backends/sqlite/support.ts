import { once } from 'node:events';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import type { LockServiceOptions } from '../../../lib/core/options';
import { spawnScript } from '../../support/processes/spawn';
import { Worker } from '../../support/processes/worker';
import type { Attempt } from './attempt.fixture';

/** The default service options. `waitTimeout` is shorter than `ttl`, so that a test cannot pass by waiting for a lock to expire. */
const DEFAULTS = { ttl: '60s', waitTimeout: '40s', maxLocalHandoffs: 0 } as const;

/** File system types, as statfs(2) reports them. OverlayFS holds the writable layer of a container. */
export const EXT4 = 0xef53;
export const OVERLAY = 0x794c7630;

const toClose: (() => unknown)[] = [];

afterEach(async () => {
  const errors: unknown[] = [];
  for (const close of toClose.splice(0).reverse()) {
    try {
      await close();
    } catch (error) {
      errors.push(error); // still close the other resources
    }
  }
  if (errors.length > 0) throw errors[0];
});

/** Registers a cleanup function to run after the test. */
export function closeLater(close: () => unknown): void {
  toClose.push(close);
}

/** Returns the path of a file that does not exist yet, in a new temporary folder. */
export function newFile(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'nestlock-sqlite-')));
  closeLater(() => rmSync(folder, { recursive: true, force: true }));
  return join(folder, 'locks.db');
}

/** Creates a service in this process, without opening it. */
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

/** Starts a service in a child process. */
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

/** Starts a child process that opens the file and tries to acquire the lock `k`. Returns its errors and warnings. */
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
  const database = new DatabaseSync(':memory:');
  database.exec(`ATTACH '${file}' AS other; ${sql}`);
  database.close();
}
