import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { driverClassOf, loadDriver } from '../../kit/driver';
import { rejectOverriddenOptions } from '../../kit/sources';
import type { Connection, Result, StatementDetails } from '../database/database';
import { withValues } from '../database/names';
import { poolSizeFor, type SqlSettings } from '../database/options';
import type { Address, PoolDriver } from '../database/pooled-database';
import type { Abandoned } from '../database/session-limit';
import { sql } from '../database/sql-template';
import { isPromisePool, type MysqlCallbackPool, type MysqlConnectionOfPool, type MysqlPool } from './client';
import { MysqlConnection } from './connection';
import { diagnoseMysql, isRefusal } from './errors';
import { resolveTls } from './url';

type ConnectionConfig = Readonly<Record<string, unknown>>;

/**
 * The defaults of the mysql2 options that change statements or results.
 * The `lease` strategy uses them instead of the application's.
 */
const LEASE_OVERRIDES = {
  queryFormat: undefined,
  namedPlaceholders: false,
  nestTables: undefined,
  rowsAsArray: false,
  typeCast: true,
};

/** The callback-based pool that a `mysql2/promise` pool wraps. */
interface CorePool extends MysqlCallbackPool {
  readonly config: { readonly connectionLimit: number; readonly connectionConfig: ConnectionConfig };
  on(event: string, listener: (connection: MysqlConnectionOfPool) => void): unknown;
  emit(event: string, connection: MysqlConnectionOfPool): unknown;
  end(callback: () => void): void;
}

export class MysqlPools implements PoolDriver<MysqlPool> {
  #canPrepare = true;

  /** The URL, and the `ssl` option that its parameters request. */
  readonly #address: ReturnType<typeof resolveTls> | undefined;

  constructor(private readonly settings: SqlSettings<unknown>) {
    const { url, options } = settings;
    if (url === undefined) return;

    this.#address = resolveTls(url);
    rejectOverriddenOptions(options, { uri: url }, ['uri']); // mysql2 prefers all other options to the URL
  }

  createPool(): CorePool {
    const { commandTimeout, strategy } = this.settings;
    // Ignore `resetOnRelease`: a reset would restore the server's default for "autocommit".
    const { resetOnRelease: _, ...options } = this.settings.options as { resetOnRelease?: unknown };
    const { createPool } = loadMysql2();

    const pool = createPool({
      connectTimeout: commandTimeout,
      ...(strategy !== 'lease' && { connectionLimit: poolSizeFor(this.settings) }),
      ...this.#address,
      ...options,
      ...(this.#address && { uri: this.#address.uri }),
    });
    return withSessionDefaults(coreOf(pool));
  }

  createPoolLike(application: () => MysqlPool): CorePool {
    const core = coreOf(application());
    const connectionLimit = poolSizeFor(this.settings, this.sizeOf(core));
    const Pool = driverClassOf(core, 'getConnection') as new (options: object) => CorePool;
    const configOf = (): ConnectionConfig => this.#connectionConfig(coreOf(application()).config.connectionConfig);

    const pool = new Pool({
      config: {
        connectionLimit,
        maxIdle: connectionLimit,
        idleTimeout: 60_000,
        waitForConnections: true,
        queueLimit: 0,
        /** Returns a new copy for each connection, because a connection may modify its config. */
        get connectionConfig() {
          return configOf();
        },
      },
    });

    // Forward the event: the application may use it to initialise connections, for example with SET ROLE.
    pool.on('connection', (connection) => {
      coreOf(application()).emit('connection', connection);
    });
    return withSessionDefaults(pool);
  }

  /**
   * Copies the application's config. Keeps options such as `timezone` for transactions, which also run the
   * user's queries.
   */
  #connectionConfig(application: ConnectionConfig): ConnectionConfig {
    const { commandTimeout: connectTimeout, strategy } = this.settings;
    const copy = Object.create(Object.getPrototypeOf(application) as object) as ConnectionConfig;
    return Object.assign(copy, application, { connectTimeout }, strategy === 'lease' && LEASE_OVERRIDES);
  }

  sizeOf(pool: MysqlPool): number | undefined {
    return coreOf(pool).config.connectionLimit || undefined; // 0: no limit
  }

  addressOf(pool: MysqlPool): Address {
    const { host, port, socketPath, database } = coreOf(pool).config.connectionConfig;
    return socketPath ? { host: socketPath, database } : { host, port, database };
  }

  connect(pool: MysqlPool): Promise<MysqlConnection> {
    const { pool: application } = this.settings;
    // Critical sections receive `mysql2/promise` connections, unless the application's pool is callback-based.
    const hasPromises = !application || isPromisePool(application);
    return new Promise((resolve, reject) => {
      coreOf(pool).getConnection((error, connection) => {
        if (error) reject(error);
        else resolve(new MysqlConnection(connection, hasPromises));
      });
    });
  }

  isFull(error: unknown): boolean {
    return diagnoseMysql(error) === 'full';
  }

  async prepareBorrowed(connection: MysqlConnection): Promise<void> {
    const [result] = await connection.query('SELECT @@autocommit AS autocommit');
    if (Number(result!.rows[0]!['autocommit']) === 1) return;

    connection.release();
    throw new Error(
      "the server accepts no further connection, and the pool's connections have autocommit = 0. " +
        'Allow the user more connections',
    );
  }

  close(pool: CorePool): Promise<void> {
    return new Promise((resolve) => pool.end(resolve));
  }

  async run(connection: MysqlConnection, statement: string, _: number, details: StatementDetails = {}) {
    const { before, values } = details;
    if (before !== undefined) await connection.query(before);
    if (!values) return connection.query(statement);

    if (this.#canPrepare) {
      try {
        return await connection.execute(statement, values);
      } catch (error) {
        if (diagnoseMysql(error) !== 'unprepared') throw error;
        this.#canPrepare = false;
      }
    }
    return connection.query(withValues(statement, values));
  }

  isRefusal(error: unknown): boolean {
    return isRefusal(error) && diagnoseMysql(error) !== 'readOnly';
  }

  /**
   * Finds the discarded connections that still run a statement. Kills the statements that use the lock table, because
   * the server does not notice that a connection has closed while its statement waits.
   */
  async findRunning(abandoned: readonly Abandoned<MysqlConnection>[], query: Connection['query']) {
    // Also compare the running time: after a failover, another client's thread may have the same id.
    const threads = abandoned.map(
      ({ connection, age }) => `(ID = ${Number(connection.client.threadId)} AND TIME >= ${Math.floor(age / 1_000)})`,
    );
    const [{ rows }] = (await query(sql`
      SELECT ID AS id, INFO REGEXP '.(lease|transaction|optimistic|done):' AS ours
      FROM information_schema.PROCESSLIST
      WHERE COMMAND <> 'Sleep' AND ID <> CONNECTION_ID() AND (${threads.join(' OR ')})
    `)) as [Result];

    for (const { id, ours } of rows) {
      if (ours === '1') await query(`KILL ${Number(id)}`).catch(() => undefined); // the thread may be gone
    }

    const ids = rows.map(({ id }) => Number(id));
    return abandoned.map(({ connection }) => connection).filter(({ client }) => ids.includes(client.threadId!));
  }
}

function coreOf(pool: MysqlPool): CorePool {
  return (isPromisePool(pool) ? pool.pool : pool) as CorePool;
}

function withSessionDefaults(pool: CorePool): CorePool {
  pool.on('connection', (connection) => {
    connection.query({ sql: 'SET autocommit = 1' }, () => undefined);
    // Override a possible READ UNCOMMITTED: this connection must not see the uncommitted writes of a lock
    // holder's transaction.
    connection.query({ sql: 'SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ' }, () => undefined);
  });
  return pool;
}

function loadMysql2(): { createPool(options: object): MysqlPool } {
  return loadDriver({
    caller: 'mysqlBackend',
    name: 'mysql2',
    versions: ['3'],
    load(part, fail) {
      try {
        if (part === 'driver') return require('mysql2/promise') as unknown;
        // Read package.json by its path, because early versions of mysql2 do not export it.
        return JSON.parse(readFileSync(join(dirname(require.resolve('mysql2')), 'package.json'), 'utf8')) as unknown;
      } catch (error) {
        return fail(error);
      }
    },
  });
}
