import { mongoBackend, type MongoBackendOptions } from '../../../lib/backends/mongodb';
import { redisBackend, type RedisBackendOptions } from '../../../lib/backends/redis';
import type { MysqlBackendOptions } from '../../../lib/backends/sql/mysql';
import * as mysql from '../../../lib/backends/sql/mysql';
import type { PostgresBackendOptions } from '../../../lib/backends/sql/postgres';
import * as postgres from '../../../lib/backends/sql/postgres';
import { sqliteBackend, type SqliteBackendOptions } from '../../../lib/backends/sqlite';
import { zookeeperBackend, type ZooKeeperBackendOptions } from '../../../lib/backends/zookeeper';
import type { LockBackend } from '../../../lib/core/backend';
import type { Lock } from '../../../lib/core/lock';
import { forceBatches } from '../forced-batches';

/** A serializable backend configuration, which can be sent to a child process. With `batchLog`, the process forces batches. */
export type BackendChoice =
  | ['redis', RedisBackendOptions]
  | ['zookeeper', ZooKeeperBackendOptions]
  | ['postgres', PostgresBackendOptions, batchLog?: string]
  | ['mysql', MysqlBackendOptions, batchLog?: string]
  | ['mongodb', MongoBackendOptions]
  | ['sqlite', SqliteBackendOptions];

/** A longer timeout than the default, because tests share the machine and servers may reply slowly. */
export const LONG_TIMEOUT_OPTIONS = { commandTimeout: '10s' } as const;

export function makeBackend([kind, options, batchLog]: BackendChoice): LockBackend {
  if (batchLog) forceBatches(batchLog);

  switch (kind) {
    case 'redis':
      return redisBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'zookeeper':
      return zookeeperBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'postgres':
      return postgres.postgresBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'mysql':
      return mysql.mysqlBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
    case 'mongodb':
      return mongoBackend(options); // the default commandTimeout is longer already
    case 'sqlite':
      return sqliteBackend({ ...LONG_TIMEOUT_OPTIONS, ...options });
  }
}

/** The common interface of the pg and mysql2 clients. */
export interface Transaction {
  query(sql: string): Promise<unknown>;
}

export function transactionOf([kind]: BackendChoice, lock: Lock): Transaction {
  return kind === 'mysql' ? mysql.transactionOf(lock) : postgres.transactionOf(lock);
}
