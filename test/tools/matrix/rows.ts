import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Component, Installable } from './components';

/** Test files, relative to `test/` and without `.test.ts`, and the components that they need. */
export interface Suite {
  readonly uses: readonly Component[];
  readonly files: readonly string[];
}

export interface Row {
  readonly name: string;
  /** Exact versions, or `latest`. Without an entry, the row uses the running Node.js and the driver versions of the lockfile. */
  readonly versions: Partial<Record<Installable, string>> & { readonly Nest?: 'latest' };
  readonly suites: readonly Suite[];
}

const sqlConformance = (backend: string): string[] =>
  ['lease', 'transaction', 'optimistic'].map((strategy) => `backends/sql/${backend}/conformance-${strategy}`);
const sqlFaults = (backend: string): string[] =>
  ['lease', 'transaction'].map((strategy) => `backends/sql/${backend}/faults-${strategy}`);

const redis = (server: 'Redis' | 'Valkey'): Suite => ({
  uses: [server, 'ioredis', 'node-redis', 'iovalkey'],
  files: [
    ...['backends/redis/conformance', 'backends/redis/faults', 'backends/redis/conformance/cluster'],
    ...['backends/redis/conformance/sentinel', 'backends/redis/sentinel-clients', 'backends/redis/sentinel-partition'],
  ],
});

/** The tests in which nestlock duplicates an application's Redis client. Rows with the lockfile's drivers leave them to `test:all`. */
const redisClients = (server: 'Redis' | 'Valkey'): Suite => ({
  uses: [server, 'ioredis', 'node-redis', 'node-redis 5', 'iovalkey'],
  files: [
    'backends/redis/clients',
    'backends/redis/node-redis',
    'backends/redis/iovalkey',
    'backends/redis/conformance/node-redis',
  ],
});

const POSTGRES: Suite = {
  uses: ['PostgreSQL', 'pg'],
  files: [...sqlConformance('postgres'), ...sqlFaults('postgres')],
};
const MYSQL_CONFORMANCE: Suite = {
  uses: ['MySQL', 'mysql2'],
  files: [
    ...sqlConformance('mysql'),
    ...['server-settings', 'conformance-altered', 'altered-tables'].map((name) => `backends/sql/mysql/${name}`),
  ],
};
const MYSQL_FAULTS: Suite = { uses: ['MySQL', 'mysql2'], files: sqlFaults('mysql') };
const bothDatabases = (file: string): Suite => ({ uses: ['PostgreSQL', 'pg', 'MySQL', 'mysql2'], files: [file] });
const SQL_BATCHES = [
  ...['backlog', 'calls', 'mysql-leases', 'records', 'select-limit'].map((name) => `batches/${name}`),
  ...['postgres', 'mysql'].flatMap((backend) => [`${backend}/conformance-batches`, `${backend}/faults-batches`]),
  'mysql/renewal',
].map((file) => bothDatabases(`backends/sql/${file}`));
const TABLE_REPAIR = bothDatabases('backends/sql/table-repair');
const SQL = [POSTGRES, MYSQL_CONFORMANCE, MYSQL_FAULTS, TABLE_REPAIR, ...SQL_BATCHES];
const SQL_POOLS = bothDatabases('backends/sql/application-pool');
const LATE_STATEMENTS = ['commit', 'property', 'rollback'].map((name) =>
  bothDatabases(`backends/sql/late-statements/${name}`),
);

const NEST_FILES = readdirSync(join(__dirname, '../../nest'))
  .filter((name) => name.endsWith('.test.ts'))
  .map((name) => `nest/${name.replace('.test.ts', '')}`);

const NEST: Suite = {
  uses: ['Nest', '@nestjs/schedule', 'zookeeper'], // nest/log loads ZooKeeper's driver
  files: [...NEST_FILES, 'compat/side-effects', 'docs/module-order/module-order'],
};

const MONGODB: Suite = {
  uses: ['MongoDB', 'mongodb'],
  files: [
    ...['backends/mongodb/conformance', 'backends/mongodb/faults', 'backends/mongodb/earlier-releases'],
    ...['access', 'change-stream', 'statements'].map((name) => `backends/mongodb/${name}`),
  ],
};
const SHARED_LEASES: Suite = {
  uses: [...SQL_POOLS.uses, ...MONGODB.uses],
  files: ['backends/kit/shared-statements'],
};
const MONGODB_CLIENTS: Suite = { uses: MONGODB.uses, files: ['backends/mongodb/connections'] };
const MONGODB_FAILOVER: Suite = { uses: MONGODB.uses, files: ['backends/mongodb/failover'] };

const ZOOKEEPER: Suite = {
  uses: ['ZooKeeper', 'zookeeper'],
  files: ['backends/zookeeper/conformance', 'backends/zookeeper/faults', 'backends/zookeeper/inherited-sockets'],
};

const SQLITE: Suite = { uses: ['node:sqlite'], files: ['backends/sqlite/conformance', 'backends/sqlite/faults'] };

const LATEST_REDIS_DRIVERS = { ioredis: 'latest', 'node-redis': 'latest', iovalkey: 'latest' };

/**
 * The version combinations to test, listed in docs/internals/guarantees.md. Each row covers many components, because testing every
 * combination would take hours.
 */
export const ROWS: readonly Row[] = [
  {
    name: 'ci',
    versions: { Valkey: '9.1.0', MySQL: '8.4.2' },
    suites: [{ uses: ['Valkey', 'ioredis'], files: ['backends/redis/conformance'] }, MYSQL_CONFORMANCE],
  },
  {
    name: 'oldest',
    versions: {
      'Node.js': '26.0.0',
      Redis: '7.0.11',
      PostgreSQL: '14.23',
      MySQL: '8.0.19',
      MongoDB: '7.0.34',
      ioredis: '5.0.0',
      'node-redis 5': '5.1.1', // nestlock cannot copy a Cluster client of an earlier version
      iovalkey: '0.1.0',
      pg: '8.7.0', // the first version that supports `allowExitOnIdle`
      mysql2: '3.0.0',
      mongodb: '6.0.0',
      zookeeper: '7.4.2', // 7.3 does not compile for Node.js 26
    },
    suites: [
      redis('Redis'),
      redisClients('Redis'),
      ...SQL,
      SQL_POOLS,
      bothDatabases('backends/sql/late-statements/commit'),
      bothDatabases('backends/sql/late-statements/rollback'),
      SHARED_LEASES,
      MONGODB,
      MONGODB_CLIENTS,
      MONGODB_FAILOVER,
      ZOOKEEPER,
      SQLITE,
    ],
  },
  {
    name: 'oldest-valkey',
    versions: { Valkey: '9.0.3' },
    suites: [redis('Valkey')],
  },
  {
    name: 'newest',
    versions: {
      'Node.js': '26.15.1',
      Redis: '8.8.0',
      PostgreSQL: '18.6',
      MySQL: '9.6.0',
      MongoDB: '8.3.7',
      ioredis: '6.2.0',
      'node-redis': '6.4.0',
      iovalkey: '0.4.0',
      pg: '8.23.1',
      mysql2: '3.27.0',
      mongodb: '8.0.0',
    },
    suites: [redis('Redis'), ...SQL, SHARED_LEASES, MONGODB, MONGODB_CLIENTS, MONGODB_FAILOVER, SQLITE],
  },
  {
    name: 'latest',
    versions: {
      'Node.js': 'latest',
      Redis: 'latest',
      PostgreSQL: 'latest',
      MySQL: 'latest',
      ...LATEST_REDIS_DRIVERS,
      pg: 'latest',
      mysql2: 'latest',
    },
    suites: [
      redis('Redis'),
      redisClients('Redis'),
      ...SQL,
      SQL_POOLS,
      ...LATE_STATEMENTS,
      ...['backends/sql/write-stall', 'backends/sql/driver-members'].map(bothDatabases),
      SQLITE,
    ],
  },
  {
    name: 'latest-valkey',
    versions: {
      Valkey: 'latest',
      MongoDB: 'latest',
      ...LATEST_REDIS_DRIVERS,
      mongodb: 'latest',
      zookeeper: 'latest',
    },
    suites: [redis('Valkey'), redisClients('Valkey'), MONGODB, MONGODB_CLIENTS, ZOOKEEPER],
  },
  {
    name: 'latest-nest',
    versions: { Nest: 'latest', zookeeper: 'latest' },
    suites: [NEST],
  },
  {
    name: 'orms',
    versions: { PostgreSQL: '18.6', MySQL: '8.4.2' },
    suites: [
      'backends/sql/orms',
      'backends/sql/within',
      'backends/sql/within-shared-object',
      'backends/sql/late-statements/property',
      'backends/sql/mysql/implicit-commits',
      'backends/sql/mysql/splitting-proxy',
      'backends/sql/transactions/ended-early',
      'backends/sql/transactions/failed-statement',
      'backends/sql/transactions/decorators',
      'backends/sql/configuration/typeorm',
    ].map(bothDatabases),
  },
  {
    name: 'failover',
    versions: { PostgreSQL: '18.6', MySQL: '8.4.2' },
    suites: [
      { uses: ['PostgreSQL', 'pg'], files: ['backends/sql/failover/postgres'] },
      { uses: ['MySQL', 'mysql2'], files: ['backends/sql/failover/mysql'] },
    ],
  },
  {
    name: 'sql-batches',
    versions: { PostgreSQL: '18.6', MySQL: '8.4.2' },
    suites: SQL_BATCHES,
  },
  {
    name: 'rabbitmq',
    versions: { RabbitMQ: '4.2.5' },
    suites: [{ uses: ['RabbitMQ'], files: ['nest/rabbitmq/recipe'] }],
  },
  {
    name: 'git',
    versions: {},
    suites: [{ uses: ['node:sqlite'], files: ['package/git/install'] }],
  },
];
