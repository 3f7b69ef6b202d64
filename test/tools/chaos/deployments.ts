import { mongoDeployment, partitionedMongoDeployment } from './mongodb-deployments';
import type { Deployment } from './deployment';
import {
  clusterDeployment,
  partitionedSentinelDeployment,
  redisDeployment,
  sentinelDeployment,
} from './redis-deployments';
import {
  mariadbDeployment,
  partitionedPostgresDeployment,
  postgresDeployment,
  withForcedBatches,
} from './sql-deployments';
import { sqliteDeployment } from './sqlite-deployments';
import { partitionedZookeeperDeployment, zookeeperDeployment } from './zookeeper-deployments';

/** The deployments that `--backend` can select. */
export const DEPLOYMENTS: Readonly<Record<string, (ttl?: number) => Promise<Deployment>>> = {
  redis: redisDeployment,
  'redis-sentinel': (ttl) => sentinelDeployment(ttl),
  'redis-sentinel-plain': (ttl) => sentinelDeployment(ttl, false),
  'redis-sentinel-parted': (ttl) => partitionedSentinelDeployment(ttl),
  'redis-cluster': clusterDeployment,
  sqlite: sqliteDeployment,
  zookeeper: () => zookeeperDeployment(),
  'zookeeper-parted': partitionedZookeeperDeployment,
  'postgres-lease': () => postgresDeployment('lease'),
  'postgres-lease-batches': () => postgresDeployment('lease').then(withForcedBatches),
  'postgres-lease-parted': () => partitionedPostgresDeployment('lease'),
  'postgres-transaction': () => postgresDeployment('transaction'),
  'postgres-transaction-parted': () => partitionedPostgresDeployment('transaction'),
  'postgres-optimistic': () => postgresDeployment('optimistic'),
  'mysql-lease': () => mariadbDeployment('lease'),
  'mysql-lease-batches': () => mariadbDeployment('lease').then(withForcedBatches),
  'mysql-transaction': () => mariadbDeployment('transaction'),
  'mysql-optimistic': () => mariadbDeployment('optimistic'),
  mongodb: mongoDeployment,
  'mongodb-parted': partitionedMongoDeployment,
};
