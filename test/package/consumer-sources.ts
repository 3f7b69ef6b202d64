// Sample application code that the tests type-check against the packed package.

/** Sample code that passes ioredis 5 and 6 clients to `redisBackend()`. It must compile without a cast. */
export const ioredis = `
import { Cluster, Redis } from 'ioredis';
import { Cluster as Cluster5, Redis as Redis5 } from 'ioredis5';
import { LockModule } from 'nestlock';
import { redisBackend, type RedisBackendOptions } from 'nestlock/redis';

const options: RedisBackendOptions = { client: new Redis(), replicas: { atLeast: 1 } };
export const backends = [
  redisBackend(new Redis()),
  redisBackend(new Redis5()),
  redisBackend(new Cluster([])),
  redisBackend(new Cluster5([])),
  redisBackend({ client: new Redis5() }),
  redisBackend({ client: new Cluster([]), commandTimeout: '1s' }),
  redisBackend({ client: new Cluster5([]), notifications: false }),
  redisBackend(options),
  redisBackend('redis://localhost:6379'),
];
export const module = LockModule.forRoot({ backend: backends[0]! });

// @ts-expect-error
redisBackend(7);
// @ts-expect-error
redisBackend({ uri: 'redis://localhost:6379' });
// @ts-expect-error
redisBackend({ client: new Map() });
`;

/** Sample code that passes node-redis and iovalkey clients to `redisBackend()`. It must compile without a cast. */
export const redis = `
import { Cluster, Redis } from 'iovalkey';
import { redisBackend } from 'nestlock/redis';
import { createClient, createCluster, createSentinel } from 'redis';
import * as redis5 from 'redis5';

const sentinels = { name: 'mymaster', sentinelRootNodes: [{ host: 'cache', port: 26379 }] };
export const backends = [
  redisBackend(createClient()),
  redisBackend({ client: createClient({ RESP: 2, database: 1 }), commandTimeout: '1s' }),
  redisBackend(createCluster({ rootNodes: [] })),
  redisBackend(createSentinel(sentinels)),
  redisBackend(redis5.createClient()),
  redisBackend(redis5.createCluster({ rootNodes: [] })),
  redisBackend(new Redis()),
  redisBackend(new Cluster([])),
];

// @ts-expect-error
redisBackend(redis5.createSentinel(sentinels));
`;

/** Sample code that uses the ZooKeeper backend. It must compile without the types of the ZooKeeper driver. */
export const zookeeper = `
import { LockModule } from 'nestlock';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';

const options: ZooKeeperBackendOptions = { connect: 'zk:2181/app', sessionTimeout: '5s', curator: 'mutex' };
export const backends = [
  zookeeperBackend('zk1:2181,zk2:2181'),
  zookeeperBackend(options),
  zookeeperBackend({ connect: 'zk', root: '/locks', auth: 'user:password', commandTimeout: 500, options: {} }),
];
export const module = LockModule.forRoot({ backend: backends[0]! });

// @ts-expect-error
zookeeperBackend(7);
// @ts-expect-error
zookeeperBackend({ root: '/locks' });
// @ts-expect-error
zookeeperBackend({ connect: 'zk', curator: 'semaphore' });
`;

/** Sample code that uses the SQL backends. It must compile with no driver installed, because nestlock declares its own pool types. */
export const sql = `
import { LockModule, LockService, type Lock } from 'nestlock';
import { mysqlBackend, mysqlTable, type MysqlBackendOptions } from 'nestlock/mysql';
import * as mysql from 'nestlock/mysql';
import { postgresBackend, postgresTable, transactionOf, updateVersioned, type PostgresBackendOptions } from 'nestlock/postgres';

const options: PostgresBackendOptions = { url: 'postgres://db/app', strategy: 'transaction', maxConnections: 5 };
const others: MysqlBackendOptions = { url: 'mysql://db/app', strategy: 'optimistic', attempts: 3 };
export const modules = [
  LockModule.forRoot({ backend: postgresBackend('postgres://db/app') }),
  LockModule.forRoot({ instance: 'ledger', backend: postgresBackend(options) }),
  LockModule.forRoot({ instance: 'seats', backend: mysqlBackend(others) }),
];
const ttl: string | undefined = process.env['LOCK_TTL'];
export const fromEnvironment = [
  LockModule.forRoot({ backend: postgresBackend(options), ttl, instance: process.env['LOCK_SETUP'] }),
  LockModule.forRootAsync({ useFactory: () => ({ ttl, backend: postgresBackend({ url: 'postgres://db/app', commandTimeout: ttl }) }) }),
];
export const ddl: string = postgresTable('app.locks') + mysqlTable();
export async function work(lock: Lock): Promise<void> {
  const { rows } = await transactionOf(lock).query('SELECT version FROM account WHERE id = $1', [7]);
  await updateVersioned(transactionOf(lock), { table: 'account', id: 7, version: rows[0].version, set: { balance: 1n } });
  const [seats] = await mysql.transactionOf(lock).query('SELECT * FROM seat WHERE id = ?', [7]);
  await mysql.updateVersioned(mysql.transactionOf(lock), { table: 'seat', id: { row: 1, seat: 2 }, version: { revision: seats[0].revision }, set: {} });
}

// @ts-expect-error
postgresBackend(7);
// @ts-expect-error
postgresBackend({ url: 'postgres://db/app', strategy: 'pessimistic' });
// @ts-expect-error
mysqlBackend({ url: 'mysql://db/app', notifications: false });
// @ts-expect-error
transactionOf(new LockService({ backend: postgresBackend(options) }));
`;

/** Sample code that uses the PostgreSQL backend with the types of `pg`. */
export const pg = `
import type { Lock } from 'nestlock';
import * as postgres from 'nestlock/postgres';
import { Pool, type PoolClient } from 'pg';

export const backends = [
  postgres.postgresBackend(new Pool()),
  postgres.postgresBackend({ pool: new Pool(), strategy: 'optimistic' }),
];
export async function work(lock: Lock): Promise<void> {
  const client = postgres.transactionOf<PoolClient>(lock);
  await client.query<{ id: number }>('SELECT 1 AS id');
  await postgres.updateVersioned(client, { table: 'account', id: 7, version: 1, set: {} });
}
`;

/** Sample code that uses the MySQL backend with the types of `mysql2`. */
export const mysql2 = `
import type { Lock } from 'nestlock';
import * as mysql from 'nestlock/mysql';
import { createPool } from 'mysql2';
import { createPool as createPromisePool, type PoolConnection } from 'mysql2/promise';

export const backends = [
  mysql.mysqlBackend(createPool('mysql://db/app')),
  mysql.mysqlBackend({ pool: createPromisePool('mysql://db/app'), strategy: 'transaction' }),
];
export async function work(lock: Lock): Promise<void> {
  await mysql.transactionOf<PoolConnection>(lock).execute('SELECT ?', [1]);
}
`;

/** Sample code that uses the MongoDB backend. It must compile without the `mongodb` package installed. */
export const mongodb = `
import { LockModule } from 'nestlock';
import { mongoBackend, type MongoBackendOptions, type MongoConnection } from 'nestlock/mongodb';

const options: MongoBackendOptions = { url: 'mongodb://db/app', collection: 'locks', commandTimeout: '30s', options: { tls: true } };
export const modules = [
  LockModule.forRoot({ backend: mongoBackend('mongodb://db/app') }),
  LockModule.forRoot({ instance: 'jobs', backend: mongoBackend(options) }),
];
export const backendOf = (connection: MongoConnection) => mongoBackend({ connection });

// @ts-expect-error
mongoBackend(7);
// @ts-expect-error
mongoBackend({ uri: 'mongodb://db/app' });
// @ts-expect-error
mongoBackend({ connection: new Map() });
`;

/** Sample code that passes `mongodb` and Mongoose clients to `mongoBackend()`. It must compile without a cast. */
export const mongoose = `
import { MongoClient, type MongoClientOptions } from 'mongodb';
import { createConnection } from 'mongoose';
import { mongoBackend } from 'nestlock/mongodb';

const client = new MongoClient('mongodb://db/app');
const options: MongoClientOptions = { maxPoolSize: 5 };
export const backends = [
  mongoBackend(client),
  mongoBackend(client.db('app')),
  mongoBackend(createConnection()),
  mongoBackend({ connection: client, options }),
  mongoBackend({ connection: createConnection(), collection: 'locks' }),
];
`;
