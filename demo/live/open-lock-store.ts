import { makeLockFile } from '../fleet/sqlite-lock-file';
import type * as servers from '../fleet/lock-servers';
import type { Settings } from '../shop/settings';

/** A store that several processes share. */
export interface LockStore {
  readonly backend: string;
  readonly url: string | undefined;
  stop(): Promise<void>;
}

/** The display name of each backend's store. The page shows this name instead of the URL, which can contain a password. */
export const STORE_NAMES: Readonly<Record<string, string>> = {
  sqlite: 'SQLite',
  redis: 'Redis',
  zookeeper: 'ZooKeeper',
  postgres: 'PostgreSQL',
  mysql: 'MySQL',
  mongodb: 'MongoDB',
};

/**
 * Returns the configured store. For the memory backend, creates a SQLite file instead, or starts Redis if SQLite is
 * unavailable.
 */
export async function openLockStore({ lockBackend, lockUrl }: Settings): Promise<LockStore> {
  if (lockBackend !== 'memory') return { backend: lockBackend, url: lockUrl, stop: async () => {} };
  const file = await makeLockFile().catch(() => undefined);
  const server = file ?? (await startRedis());
  return { backend: file ? 'sqlite' : 'redis', url: server.url, stop: () => server.stop() };
}

/** Starts Redis. Loads the server helpers on demand, because they import the drivers of several stores. */
function startRedis() {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- `import()` could not be compiled for the tests
  const { demoBackends } = require('../fleet/lock-servers') as typeof servers;
  return demoBackends['redis']!.start!();
}
