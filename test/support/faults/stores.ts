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

/** Where the locks are: a server, or a file that can be blocked. */
export type Place = Server | LockDatabase;

/** How a backend reaches the place, or a proxy in front of the server. */
export type Connect = (
  at: Partial<Target>,
  terms: { readonly ttl: number; readonly commandTimeout: number },
) => BackendChoice;

/** A kind of store, as the faults see it. */
export interface Store {
  start(): Promise<Place>;
  readonly connect: Connect;
  /** Its locks end with the process of their holder, not with their ttl. */
  readonly endsWithHolder?: boolean;
  /** Nothing can end it, and there are no connections to it. */
  readonly isFile?: boolean;
  /** Its server is not available on this machine. */
  readonly isLeftOut?: boolean;
  /** Default: true. */
  readonly hasShared?: boolean;
}

const sql = (kind: 'postgres' | 'mysql', strategy: SqlStrategy, start: Store['start']): Store => ({
  start,
  connect: ({ url }, { commandTimeout }) => [kind, { url: url!, strategy, commandTimeout }] as BackendChoice,
  ...(strategy === 'transaction' && { endsWithHolder: true, hasShared: false }),
});

/** Each keeps what it has granted when it is killed and started again. */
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
  },
  'postgres-lease': sql('postgres', 'lease', () => startPostgres()),
  'postgres-transaction': sql('postgres', 'transaction', () => startPostgres()),
  'mysql-lease': sql('mysql', 'lease', () => startMariaDb()),
  'mysql-transaction': sql('mysql', 'transaction', () => startMariaDb()),
  mongodb: {
    start: () => startMongo(),
    connect: ({ url }, { commandTimeout }) => ['mongodb', { url: url!, commandTimeout }],
    isLeftOut: !HAS_MONGO,
  },
  sqlite: {
    start: async () => new LockDatabase(),
    connect: ({ url }, { commandTimeout }) => ['sqlite', { file: url!, commandTimeout }],
    isFile: true,
    endsWithHolder: true,
  },
} satisfies Record<string, Store>;
