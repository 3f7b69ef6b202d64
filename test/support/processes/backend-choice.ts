import * as mongodb from '../../../lib/backends/mongodb';
import * as redis from '../../../lib/backends/redis';
import * as mysql from '../../../lib/backends/sql/mysql';
import * as postgres from '../../../lib/backends/sql/postgres';
import * as sqlite from '../../../lib/backends/sqlite';
import * as zookeeper from '../../../lib/backends/zookeeper';
import type { LockBackend } from '../../../lib/core/backend';
import type { Lock } from '../../../lib/core/lock';
import { forceBacklog } from '../forced-backlog';
import { forceBatches } from '../forced-batches';

/**
 * A serializable backend configuration, which can be sent to a child process.
 * With `workLog`, the process forces SQL batches or ZooKeeper's backlog.
 */
export type BackendChoice =
  | ['redis', redis.RedisBackendOptions]
  | ['zookeeper', zookeeper.ZooKeeperBackendOptions, workLog?: string]
  | ['postgres', postgres.PostgresBackendOptions, workLog?: string]
  | ['mysql', mysql.MysqlBackendOptions, workLog?: string]
  | ['mongodb', mongodb.MongoBackendOptions]
  | ['sqlite', sqlite.SqliteBackendOptions];

/** A longer timeout than the default, because tests share the machine and servers may reply slowly. */
export const LONG_TIMEOUT_OPTIONS = { commandTimeout: '10s' } as const;

/** The backends' entry points in the sources. */
export const SOURCE_BACKENDS = { redis, zookeeper, postgres, mysql, mongodb, sqlite };

export function makeBackend([kind, options, workLog]: BackendChoice, backends = SOURCE_BACKENDS): LockBackend {
  const force = kind === 'zookeeper' ? forceBacklog : forceBatches;
  if (workLog) force(workLog);

  switch (kind) {
    case 'redis':
      return backends.redis.redisBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'zookeeper':
      return backends.zookeeper.zookeeperBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'postgres':
      return backends.postgres.postgresBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'mysql':
      return backends.mysql.mysqlBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'mongodb':
      return backends.mongodb.mongoBackend(options); // the default commandTimeout is longer already
    case 'sqlite':
      return backends.sqlite.sqliteBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
  }
}

/** The common interface of the pg and mysql2 clients. */
export interface Transaction {
  query(sql: string): Promise<unknown>;
}

export function transactionOf([kind]: BackendChoice, lock: Lock, backends = SOURCE_BACKENDS): Transaction {
  return kind === 'mysql' ? backends.mysql.transactionOf(lock) : backends.postgres.transactionOf(lock);
}
