import { ADMISSION } from '../../support/forced-backlog';
import { LEASE_BATCHES } from '../../support/forced-batches';
import { withForcedWork } from './forced-work';
import { mongoDeployment, partitionedMongoDeployment } from './mongodb-deployments';
import type { Deployment } from './deployment';
import {
  clusterDeployment,
  partitionedSentinelDeployment,
  redisDeployment,
  restartsDeployment,
  sentinelDeployment,
} from './redis-deployments';
import { mariadbDeployment, partitionedPostgresDeployment, postgresDeployment } from './sql-deployments';
import { sqliteDeployment } from './sqlite-deployments';
import { partitionedZookeeperDeployment, zookeeperDeployment } from './zookeeper-deployments';

const withForcedBatches = (deployment: Deployment) => withForcedWork(deployment, LEASE_BATCHES);
const withForcedBacklog = (deployment: Deployment) => withForcedWork(deployment, [ADMISSION]);

/** The deployments that `--backend` can select. */
export const DEPLOYMENTS: Readonly<Record<string, (ttl?: number) => Promise<Deployment>>> = {
  redis: redisDeployment,
  'redis-restarts': restartsDeployment,
  'redis-sentinel': (ttl) => sentinelDeployment(ttl),
  'redis-sentinel-plain': (ttl) => sentinelDeployment(ttl, false),
  'redis-sentinel-parted': (ttl) => partitionedSentinelDeployment(ttl),
  'redis-cluster': clusterDeployment,
  sqlite: sqliteDeployment,
  zookeeper: () => zookeeperDeployment(),
  'zookeeper-backlog': () => zookeeperDeployment().then(withForcedBacklog),
  'zookeeper-parted': partitionedZookeeperDeployment,
  'zookeeper-backlog-parted': () => partitionedZookeeperDeployment().then(withForcedBacklog),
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
