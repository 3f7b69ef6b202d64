import type { SqlStrategy } from '../../../lib/backends/sql/database/options';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { startProxy } from '../../support/servers/proxy';
import type { Promises } from './checker';
import { type Hosts, partitionedDeployment } from './partitions';
import type { Deployment, SharedTable } from './deployment';
import { pause, restart } from './server-faults';

const TTL = 2_000;
const COMMAND_TIMEOUT = 1_000;
const POOL = 20;
const TABLE = 'chaos_register';

const PROMISES: Readonly<Record<SqlStrategy, Promises>> = {
  lease: { ttl: TTL, isFair: false },
  transaction: { ttl: TTL, frees: 'at once' },
  optimistic: { ttl: TTL, frees: 'at once', excludes: false, isFair: false },
};

interface Queryable {
  query(sql: string): Promise<Record<string, unknown>[]>;
}

/** The parts that differ between PostgreSQL and MariaDB. */
interface Dialect {
  /** The driver options that set the pool size. */
  readonly pool: object;
  /** Terminates a random connection of a member. */
  killConnection(): Promise<unknown>;
  /** Lists the unexpired locks in the table, and the members' remaining connections. */
  left(): Promise<readonly string[]>;
}

/** @param hosts - provides the server's host. Default: this machine */
export async function postgresDeployment(strategy: SqlStrategy, hosts?: Hosts): Promise<Deployment> {
  const server = await startPostgres(hosts && { on: hosts.servers[0]! });
  const others = `FROM pg_stat_activity WHERE application_name = 'nestlock'`;
  const dialect: Dialect = {
    pool: { max: POOL },
    killConnection: () => server.query(`SELECT pg_terminate_backend(pid) ${others} ORDER BY random() LIMIT 1`),
    left: async () => {
      const clock = '(extract(epoch FROM clock_timestamp()) * 1000000)::bigint';
      const rows = await server.query<{ key: string }>(`SELECT key FROM nestlock WHERE expires_at > ${clock}`);
      const open = await server.query<{ state: string }>(`SELECT state || ': ' || query AS state ${others}`);
      return [...rows.map(({ key }) => key), ...open.map(({ state }) => state)];
    },
  };
  return deploymentOn(server, ['postgres', strategy], dialect, hosts);
}

/** Starts a deployment in which the server and each member have their own host. */
export function partitionedPostgresDeployment(strategy: SqlStrategy): Promise<Deployment> {
  return partitionedDeployment(1, (hosts) => postgresDeployment(strategy, hosts));
}

export async function mariadbDeployment(strategy: SqlStrategy): Promise<Deployment> {
  const server = await startMariaDb();
  const others = `FROM information_schema.processlist WHERE user = 'nestlock' AND id <> connection_id()`;
  return deploymentOn(server, ['mysql', strategy], {
    pool: { connectionLimit: POOL },
    killConnection: async () => {
      const [other] = await server.query<{ id: number }>(`SELECT id ${others} ORDER BY rand() LIMIT 1`);
      if (other) await server.query(`KILL ${other.id}`).catch(() => undefined); // the connection may already be closed
    },
    left: async () => {
      const clock = 'CAST(unix_timestamp(sysdate(6)) * 1000000 AS SIGNED)';
      const rows = await server.query<{ name: string }>(
        `SELECT \`key\` AS name FROM nestlock WHERE expires_at > ${clock}`,
      );
      const open = await server.query<{ name: string }>(
        `SELECT concat(command, ': ', coalesce(info, '')) AS name ${others}`,
      );
      return [...rows, ...open].map(({ name }) => name);
    },
  });
}

function deploymentOn(
  server: PostgresServer | MariaDbServer,
  [kind, strategy]: ['postgres' | 'mysql', SqlStrategy],
  { pool, killConnection, left }: Dialect,
  hosts?: Hosts,
): Deployment {
  const reach = (url: string): BackendChoice =>
    [kind, { url, options: pool, strategy, commandTimeout: COMMAND_TIMEOUT }] as BackendChoice;
  return {
    // MariaDB does not guarantee the order of waiters.
    promises: { ...PROMISES[strategy], ...(kind === 'mysql' && { isFair: false }) },
    commandTimeout: COMMAND_TIMEOUT,
    hasShared: strategy === 'lease',
    hasHandles: strategy === 'lease',
    faults: {
      restart: (ms) => restart(server, ms),
      pause: (ms) => pause(server, ms),
      'end a connection': killConnection,
      'end another connection': killConnection,
      ...hosts?.faults(async () => server),
    },
    async link() {
      if (hosts) return hosts.link(reach(server.url));
      const proxy = await startProxy(server);
      return { backend: reach(proxy.url), wires: [proxy] };
    },
    ...(strategy !== 'lease' && { table: tableOn(server) }),
    // Ignore errors of the probe, because the server is only down during an injected fault.
    ask: () => (server as Queryable).query('SELECT 1').catch(() => undefined),
    leftovers: left,
    stop: () => server.stop(),
  };
}

function tableOn(server: Queryable): SharedTable {
  return {
    name: TABLE,
    async create(ids) {
      await server.query(`CREATE TABLE ${TABLE} (id VARCHAR(40) PRIMARY KEY, value INT NOT NULL)`);
      await server.query(`INSERT INTO ${TABLE} VALUES ${ids.map((id) => `('${id}', 0)`).join(', ')}`);
      await server.query(`CREATE TABLE ${TABLE}_log (section VARCHAR(40), id VARCHAR(40), value INT)`);
    },
    async values() {
      const rows = await server.query(`SELECT id, value FROM ${TABLE}`);
      return new Map(rows.map(({ id, value }) => [String(id), Number(value)]));
    },
    async log() {
      const rows = await server.query(`SELECT section, id, value FROM ${TABLE}_log`);
      return rows.map(({ section, id, value }) => ({ section: String(section), id: String(id), value: Number(value) }));
    },
  };
}
