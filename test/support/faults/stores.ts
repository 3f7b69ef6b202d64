import type { SqlStrategy } from '../../../lib/backends/sql/database/options';
import type { BackendChoice } from '../processes/backend-choice';
import { LockDatabase } from '../servers/lock-database';
import { startMariaDb } from '../servers/mariadb';
import { startMongo } from '../servers/mongodb';
import { HAS_MONGO } from '../servers/mongodb-program';
import { startPostgres } from '../servers/postgres';
import type { Target } from '../servers/proxy';
import { startRedis } from '../servers/redis';
import type { Server } from '../servers/server';
import { startZooKeeper } from '../servers/zookeeper';

/** Where the locks are stored: a server, or an SQLite file. Both can be paused. */
export type Place = Server | LockDatabase;

/** Builds the backend configuration for the address of a server, a file or a proxy. */
export type Connect = (
  at: Partial<Target>,
  terms: { readonly ttl: number; readonly commandTimeout: number },
) => BackendChoice;

/** Describes a kind of store for the fault tests. */
export interface Store {
  start(): Promise<Place>;
  readonly connect: Connect;
  /** Whether a lock is released as soon as its holder's process dies, rather than when its ttl expires. */
  readonly endsWithHolder?: boolean;
  /** Whether the store is a file, which has no server to kill and no connections to break. */
  readonly isFile?: boolean;
  /** Whether a lock is a transaction, which ends with its connection. */
  readonly isTransaction?: boolean;
  /** Whether the tests are skipped because the server is not available on this machine. */
  readonly isSkipped?: boolean;
  /** Whether the store supports shared locks. Default: true. */
  readonly hasShared?: boolean;
  /** Whether the store shares the lease rule with PostgreSQL, so that a plain `npm test` leaves out the faults of processes. */
  readonly sharesLeaseRule?: boolean;
  /** The ttl of a lock that must survive silent connections, in ms, if the backend can replace them later than other backends. */
  readonly ttlForSilence?: number;
}

const sql = (kind: 'postgres' | 'mysql', strategy: SqlStrategy, start: Store['start']): Store => ({
  start,
  connect: ({ url }, { commandTimeout }) => [kind, { url: url!, strategy, commandTimeout }] as BackendChoice,
  ...(strategy === 'transaction' && { isTransaction: true, endsWithHolder: true, hasShared: false }),
});

/** The stores that the fault tests run against. Each store is configured to keep its granted locks when it is killed and restarted. */
export const STORES = {
  redis: {
    start: () => startRedis({ conf: ['appendonly yes', 'appendfsync always'] }),
    connect: ({ url }, { commandTimeout }) => ['redis', { url: url!, commandTimeout }],
  },
  zookeeper: {
    start: () => startZooKeeper(),
    connect: ({ host, port }, { ttl, commandTimeout }) => [
      'zookeeper',
      { connect: `${host}:${port}`, sessionTimeout: ttl, commandTimeout },
    ],
    // After a heartbeat that took a fifth of the ttl, as on a busy machine, the session would move too late.
    ttlForSilence: 60_000,
  },
  'postgres-lease': sql('postgres', 'lease', () => startPostgres()),
  'postgres-transaction': sql('postgres', 'transaction', () => startPostgres()),
  'mysql-lease': { ...sql('mysql', 'lease', () => startMariaDb()), sharesLeaseRule: true },
  'mysql-transaction': sql('mysql', 'transaction', () => startMariaDb()),
  mongodb: {
    start: () => startMongo(),
    connect: ({ url }, { commandTimeout }) => ['mongodb', { url: url!, commandTimeout }],
    isSkipped: !HAS_MONGO,
    ttlForSilence: 30_000, // the driver reconnects only after its monitor has timed out, which takes up to 7 s
    sharesLeaseRule: true,
  },
  sqlite: {
    start: async () => new LockDatabase(),
    connect: ({ url }, { commandTimeout }) => ['sqlite', { file: url!, commandTimeout }],
    isFile: true,
    endsWithHolder: true,
  },
} satisfies Record<string, Store>;
