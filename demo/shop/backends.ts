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
  /** The store's URL, or the file path for sqlite. Default: the store's usual address on localhost. */
  readonly url?: string | undefined;
  /** How long locks stay held after a crash. Used only by the ZooKeeper backend, as its session timeout. */
  readonly ttl?: string | undefined;
  /** Only for SQL databases. Default: `lease`. */
  readonly strategy?: SqlStrategy | undefined;
}

/** The timeout for commands to the store. The value is high, because one machine may run the store, the shop and all buyers. */
const commandTimeout = '10s';

/** The timeout for SQLite. A file has no outages to detect, but another process can block it while waiting for a busy disk. */
const SQLITE_COMMAND_TIMEOUT = '1m';

/** The in-memory backend, which all shops in this process share. */
const memory = memoryBackend();

/** The backend factories, by the value of LOCK_BACKEND. */
export const backends: Readonly<Record<string, (options: BackendOptions) => LockBackend>> = {
  memory: () => memory,
  sqlite: ({ url = join(tmpdir(), 'ticket-shop-locks.db') }) =>
    sqliteBackend({ file: url, commandTimeout: SQLITE_COMMAND_TIMEOUT, locationWarning: false }),
  redis: ({ url = 'redis://localhost:6379' }) => redisBackend({ url, commandTimeout }),
  zookeeper: ({ url = 'localhost:2181', ttl }) =>
    zookeeperBackend({ connect: url, sessionTimeout: ttl, commandTimeout }),
  postgres: ({ url = DATABASE_URLS.postgres, strategy }) =>
    postgresBackend({ url, strategy, commandTimeout, ...(strategy === 'optimistic' && HIGH_CONTENTION) }),
  mysql: ({ url = DATABASE_URLS.mysql, strategy }) =>
    mysqlBackend({ url, strategy, commandTimeout, ...(strategy === 'optimistic' && HIGH_CONTENTION) }),
  // MongoDB keeps its default `commandTimeout`, which exceeds 10 s so that callers can wait through a replica set election.
  mongodb: ({ url = 'mongodb://localhost:27017/ticket_shop' }) => mongoBackend(url),
};

/**
 * Options that adapt the "optimistic" strategy to high contention, by limiting the concurrent attempts and allowing more retries.
 * The strategy is meant for rare conflicts: of a hundred concurrent attempts on one event, only one commits.
 */
const HIGH_CONTENTION = { maxConnections: 2, attempts: 50 };

/**
 * Creates the backend with this name.
 *
 * @throws Error if the name is unknown
 */
export function createBackend(name: string, options: BackendOptions = {}): LockBackend {
  const create = Object.hasOwn(backends, name) ? backends[name] : undefined;
  if (!create) throw new Error(`There is no lock backend "${name}". Use one of: ${Object.keys(backends).join(', ')}`);
  return create(options);
}
