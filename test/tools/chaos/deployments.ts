import { mongoPlace, partedMongoPlace } from './mongodb-deployments';
import type { Place } from './deployment';
import { clusterPlace, partedSentinelPlace, redisPlace, sentinelPlace } from './redis-deployments';
import { mariadbPlace, partedPostgresPlace, postgresPlace } from './sql-deployments';
import { sqlitePlace } from './sqlite-deployments';
import { partedZookeeperPlace, zookeeperPlace } from './zookeeper-deployments';

/** What `--backend` can name. */
export const DEPLOYMENTS: Readonly<Record<string, (ttl?: number) => Promise<Place>>> = {
  redis: redisPlace,
  'redis-sentinel': (ttl) => sentinelPlace(ttl),
  'redis-sentinel-plain': (ttl) => sentinelPlace(ttl, false),
  'redis-sentinel-parted': (ttl) => partedSentinelPlace(ttl),
  'redis-cluster': clusterPlace,
  sqlite: sqlitePlace,
  zookeeper: () => zookeeperPlace(),
  'zookeeper-parted': partedZookeeperPlace,
  'postgres-lease': () => postgresPlace('lease'),
  'postgres-lease-parted': () => partedPostgresPlace('lease'),
  'postgres-transaction': () => postgresPlace('transaction'),
  'postgres-transaction-parted': () => partedPostgresPlace('transaction'),
  'postgres-optimistic': () => postgresPlace('optimistic'),
  'mysql-lease': () => mariadbPlace('lease'),
  'mysql-transaction': () => mariadbPlace('transaction'),
  'mysql-optimistic': () => mariadbPlace('optimistic'),
  mongodb: mongoPlace,
  'mongodb-parted': partedMongoPlace,
};
