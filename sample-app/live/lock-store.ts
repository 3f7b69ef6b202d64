import { makeLockFile } from '../fleet/lock-file';
import type * as servers from '../fleet/servers';
import type { Settings } from '../settings';

/** Where several processes find the same locks. */
export interface LockStore {
  readonly backend: string;
  readonly url: string | undefined;
  stop(): Promise<void>;
}

/** The names of the stores on the page, by backend. The page never shows the URL, which can contain a password. */
export const STORE_NAMES: Readonly<Record<string, string>> = {
  sqlite: 'SQLite',
  redis: 'Redis',
  zookeeper: 'ZooKeeper',
  postgres: 'PostgreSQL',
  mysql: 'MySQL',
  mongodb: 'MongoDB',
};

/** The store of the settings, or else a new one: a file, or a Redis where SQLite does not work. */
export async function openLockStore({ lockBackend, lockUrl }: Settings): Promise<LockStore> {
  if (lockBackend !== 'memory') return { backend: lockBackend, url: lockUrl, stop: async () => {} };
  const file = await makeLockFile().catch(() => undefined);
  const server = file ?? (await startRedis());
  return { backend: file ? 'sqlite' : 'redis', url: server.url, stop: () => server.stop() };
}

/** Not before it is needed: what starts servers loads the drivers of all stores. */
function startRedis() {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- `import()` could not be compiled for the tests
  const { demoBackends } = require('../fleet/servers') as typeof servers;
  return demoBackends['redis']!.start!();
}
