import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type LockBackend, memoryBackend } from 'nestlock';
import { mongoBackend } from 'nestlock/mongodb';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend, type SqlStrategy } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { sqliteBackend } from 'nestlock/sqlite';
import { zookeeperBackend } from 'nestlock/zookeeper';
import { DATABASE_URLS } from './database/urls';

export interface BackendOptions {
  /** For sqlite, the path of the file. Default: the store's usual address on this machine. */
  readonly url?: string | undefined;
  /** How long locks stay held after a crash, if the store decides that. */
  readonly ttl?: string | undefined;
  /** For databases. Default: `lease`. */
  readonly strategy?: SqlStrategy | undefined;
}

/** Long, since one machine may run the store, the shop and all buyers. */
const commandTimeout = '10s';

/** Shared by all shops of the process. */
const memory = memoryBackend();

/** The stores for locks, by the name in LOCK_BACKEND. */
export const backends: Readonly<Record<string, (options: BackendOptions) => LockBackend>> = {
  memory: () => memory,
  sqlite: ({ url = join(tmpdir(), 'ticket-shop-locks.db') }) =>
    sqliteBackend({ file: url, commandTimeout, locationWarning: false }),
  redis: ({ url = 'redis://localhost:6379' }) => redisBackend({ url, commandTimeout }),
  zookeeper: ({ url = 'localhost:2181', ttl }) =>
    zookeeperBackend({ connect: url, sessionTimeout: ttl, commandTimeout }),
  postgres: ({ url = DATABASE_URLS.postgres, strategy }) =>
    postgresBackend({ url, strategy, commandTimeout, ...(strategy === 'optimistic' && FOR_CROWDS) }),
  mysql: ({ url = DATABASE_URLS.mysql, strategy }) =>
    mysqlBackend({ url, strategy, commandTimeout, ...(strategy === 'optimistic' && FOR_CROWDS) }),
  // The default commandTimeout of this backend is already longer, so that callers can wait through an election.
  mongodb: ({ url = 'mongodb://localhost:27017/ticket_shop' }) => mongoBackend(url),
};

/**
 * "optimistic" is for sections that rarely conflict: if a hundred buyers of one event try at once, one succeeds. So let few try
 * at once, and often.
 */
const FOR_CROWDS = { maxConnections: 2, attempts: 50 };

/** @throws Error if there is no such backend */
export function createBackend(name: string, options: BackendOptions = {}): LockBackend {
  const create = Object.hasOwn(backends, name) ? backends[name] : undefined;
  if (!create) throw new Error(`There is no lock backend "${name}". Use one of: ${Object.keys(backends).join(', ')}`);
  return create(options);
}
