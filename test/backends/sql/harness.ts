import { setTimeout as sleep } from 'node:timers/promises';
import { mysqlBackend } from '../../../lib/backends/sql/mysql';
import { rowName } from '../../../lib/backends/kit/row-names';
import type { SqlStrategy } from '../../../lib/backends/sql/database/options';
import { postgresBackend } from '../../../lib/backends/sql/postgres';
import type { LockBackend } from '../../../lib/core/backend';
import type { LockBackendCapability, LockBackendCase, LockBackendHarness } from '../../../lib/testing';
import { IS_MYSQL, startMariaDb } from '../../support/servers/mariadb';
import { startPostgres } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';
import { CaseListeners } from '../../support/conformance/case-listeners';
import { PARTITION_TIMEOUT, LONG_TIMEOUT, UNREACHABLE_TIMEOUT } from '../../support/conformance/command-timeouts';

/** A database server for the conformance cases. */
export interface SqlServer {
  readonly host: string;
  readonly port: number;
  readonly url: string;
  stop(): Promise<void>;
  query(sql: string): Promise<readonly object[]>;
}

/** The database-specific functions and SQL fragments that the conformance cases need. */
export interface SqlKind {
  start(): Promise<SqlServer>;
  backend(options: { url: string; strategy: SqlStrategy; commandTimeout: string; options: object }): LockBackend;
  readonly capabilities: Readonly<Record<SqlStrategy, readonly LockBackendCapability[]>>;
  /** An SQL expression for the current time in microseconds, as the lock table stores it. */
  readonly now: string;
  readonly quotedKey: string;
  /** The table expression for `FOR UPDATE` that locks only the requested rows, not other rows of a scan. */
  readonly table: string;
  /** The name of the driver's option for the pool size. */
  readonly poolSize: string;
  /** Selects nestlock's open connections. */
  readonly connections: string;
}

export const POSTGRES: SqlKind = {
  start: () => startPostgres({ conf: ['max_connections = 400'] }),
  backend: postgresBackend,
  capabilities: {
    lease: ['acquire', 'shared', 'permits', 'handoff', 'leases', 'fair', 'reacquire'],
    transaction: ['acquire', 'fifo', 'leases'],
    optimistic: [],
  },
  now: 'extract(epoch FROM clock_timestamp()) * 1000000',
  quotedKey: 'key',
  table: 'nestlock',
  poolSize: 'max',
  connections: `SELECT pid FROM pg_stat_activity WHERE application_name = 'nestlock'`,
};

export const MARIADB: SqlKind = {
  start: () => startMariaDb({ conf: ['max_connections=400'] }),
  backend: mysqlBackend,
  capabilities: {
    lease: ['acquire', 'shared', 'permits', 'handoff', 'leases', 'fair', 'reacquire'],
    transaction: IS_MYSQL ? ['acquire', 'leases'] : ['acquire', 'shared', 'leases', 'fair'],
    optimistic: [],
  },
  now: `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`,
  quotedKey: '`key`',
  table: 'nestlock FORCE INDEX (PRIMARY)',
  poolSize: 'connectionLimit',
  connections: `SELECT id FROM information_schema.processlist WHERE user = 'nestlock' AND id <> CONNECTION_ID()`,
};

/** How many locks one process may hold at once in a case. Each lock needs a connection. */
const MAX_HOLDS = 16;
/** How many connections a pool has in addition to the connections that hold locks. */
const SPARE_CONNECTIONS = 4;

/** Runs one conformance case. Checks only the keys of that case for leftovers, so that cases can run concurrently. */
export async function runCaseOn(
  { backend: create, now, quotedKey, table, poolSize }: SqlKind,
  server: SqlServer,
  strategy: SqlStrategy,
  run: LockBackendCase['run'],
  more: object = {},
): Promise<void> {
  const listeners = new CaseListeners();
  const rows = new Set<string>();
  const backendAt = ({ host, port }: { host: string; port: number }, commandTimeout: string): LockBackend => {
    const url = new URL(server.url);
    Object.assign(url, { hostname: host, port: String(port) });
    const options = strategy === 'lease' ? {} : { [poolSize]: 2 * MAX_HOLDS + SPARE_CONNECTIONS };
    const backend = create({ url: url.href, strategy, commandTimeout, options, ...more });
    const { acquire } = backend;
    backend.acquire = (claim) => {
      rows.add(rowName(strategy, claim.key));
      return acquire.call(backend, claim);
    };
    return backend;
  };
  const inUse = async (): Promise<string[]> => {
    if (rows.size === 0) return [];
    const list = `${quotedKey} IN (${[...rows].map((row) => `'${row}'`).join(', ')})`;
    const leases = await server.query(`SELECT ${quotedKey} FROM nestlock WHERE ${list} AND expires_at > ${now}`);
    const all = await server.query(`SELECT ${quotedKey} FROM nestlock WHERE ${list}`);
    const free = await server.query(`SELECT ${quotedKey} FROM ${table} WHERE ${list} FOR UPDATE SKIP LOCKED`);
    return [...leases.map((row) => JSON.stringify(row)), ...(all.length > free.length ? ['locked rows'] : [])];
  };
  const harness: LockBackendHarness = {
    ttl: 3_000, // long enough to acquire many locks
    renewedTtl: 9_000,
    ...(strategy !== 'lease' && { maxHolds: MAX_HOLDS }),
    advance: (ms) => sleep(ms),
    connect: async () => backendAt(server, LONG_TIMEOUT),
    async connectCuttable() {
      const proxy = await listeners.startProxy(server);
      return { backend: backendAt(proxy, PARTITION_TIMEOUT), cut: () => proxy.cut() };
    },
    async connectSlow(ms) {
      const proxy = await listeners.startProxy(server);
      proxy.delay(ms);
      return backendAt(proxy, LONG_TIMEOUT);
    },
    unreachable: async () => backendAt(await listeners.startSilentServer(), UNREACHABLE_TIMEOUT),
    residue: inUse,
  };
  try {
    await run(harness);
  } finally {
    await listeners.close();
  }
}

/** Expects that no connections and no leases remain after all cases. */
export async function expectNothingLeft({ connections, now, quotedKey }: SqlKind, server: SqlServer): Promise<void> {
  await until(
    'backends that have closed their connections',
    async () => (await server.query(connections)).length === 0,
  );
  expect(
    await server.query(`SELECT * FROM nestlock WHERE expires_at > ${now} AND ${quotedKey} NOT LIKE 'done:%'`),
  ).toEqual([]);
}
