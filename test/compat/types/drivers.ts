// The clients and pools of database drivers must be assignable to nestlock's types.
import { Redis } from 'ioredis';
import { createPool as createCallbackPool } from 'mysql2';
import { createPool } from 'mysql2/promise';
import type { LockService } from 'nestlock';
import * as mysql from 'nestlock/mysql';
import {
  postgresBackend,
  postgresTable,
  transactionOf,
  updateVersioned,
  type PostgresBackendOptions,
  type PostgresClient,
  type PostgresPool,
  type PostgresPoolClient,
} from 'nestlock/postgres';
import { redisBackend, type RedisBackendOptions, type RedisClient } from 'nestlock/redis';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import { Pool, type PoolClient } from 'pg';
import { DataSource } from 'typeorm';

const client: RedisClient = new Redis();
const pool: PostgresPool = new Pool();
const mysqlPool: mysql.MysqlPool = createPool({});
const onRedis: RedisBackendOptions = { client: new Redis() };
const onPostgres: PostgresBackendOptions = { pool: new Pool(), notifications: false };
const onZooKeeper: ZooKeeperBackendOptions = { connect: 'zk' };

export const backends = [
  redisBackend(client),
  redisBackend(onRedis),
  postgresBackend(pool),
  postgresBackend(onPostgres),
  postgresBackend({ pool: new DataSource({ type: 'postgres' }) }),
  mysql.mysqlBackend(mysqlPool),
  mysql.mysqlBackend({ pool: createCallbackPool({}) }),
  zookeeperBackend(onZooKeeper),
];

export function work(locks: LockService): Promise<void> {
  return locks.run('account:1', async (lock) => {
    const connection = transactionOf<PoolClient>(lock);
    await connection.query('SELECT 1');
    await updateVersioned(connection, { table: 'account', id: 1, version: 1, set: { balance: 1 } });
    connection.release();
    await mysql.transactionOf(lock).query('SELECT ?', [1]);
    await mysql.updateVersioned(createPool({}), { table: 'account', id: 1, version: 1, set: {} });
  });
}

export function look({ totalCount, idleCount, waitingCount }: PostgresPool, client: PostgresPoolClient): unknown[] {
  const plain: PostgresClient = client;
  return [totalCount, idleCount, waitingCount, client.getTransactionStatus?.(), plain, postgresTable()];
}

export function stopListening(pool: PostgresPool, listener: () => void): void {
  pool.removeListener('error', listener);
}
