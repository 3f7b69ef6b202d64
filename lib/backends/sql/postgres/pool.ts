import { createHash } from 'node:crypto';
import { LockConfigError } from '../../../core/errors';
import { driverClassOf, loadDriver } from '../../kit/driver';
import { rejectOverriddenOptions } from '../../kit/sources';
import type { Connection, Result, StatementDetails } from '../database/database';
import { literal, withValues } from '../database/names';
import { poolSizeFor, type SqlSettings } from '../database/options';
import type { PoolDriver } from '../database/pooled-database';
import type { Abandoned } from '../database/session-limit';
import type { PostgresPool, PostgresPoolClient } from './client';
import { PostgresConnection } from './connection';
import { diagnosePostgres, hasState, isRefusal, State } from './errors';
import { END_OF_WAIT, inHex } from './sql';
import { urlForPg } from './url';

interface ClientClass {
  new (options: object): object;
  readonly prototype: object;
}

interface Pool extends PostgresPool {
  readonly options?: { readonly max?: number; readonly password?: unknown; readonly onConnect?: unknown };
  readonly Client: ClientClass;
  end(): Promise<void>;
}

/**
 * Matches the pool options that change results or cancel statements.
 * The `lease` strategy does not copy them from the application.
 */
const APPLICATION_ONLY =
  /^(types|binary|client_encoding|pipeline|(query|statement|lock|idle_in_transaction_session)_timeout)$/;

/**
 * How many characters are compared to find a statement in `pg_stat_activity`, which shows only the first 1,023
 * bytes by default.
 */
const STATEMENT_PREFIX_LENGTH = 500;

/**
 * The server's timeout as a fraction of the client's.
 * The server cancels the statement first, so the connection stays usable.
 */
const SERVER_TIMEOUT_RATIO = 0.9;

export class PostgresPools implements PoolDriver<Pool> {
  /**
   * Set once a prepared statement is lost, which indicates a pooler that switches sessions.
   * Statements are then no longer prepared.
   */
  #isPooled = false;

  constructor(private readonly settings: SqlSettings<unknown>) {}

  createPool(): Pool {
    const { url, options, commandTimeout, strategy } = this.settings;
    const { Pool, Client } = loadPg();
    rejectOldDriver(Client);
    if (url !== undefined) rejectOptionsBeside(url, options, Client);

    return ignoreIdleErrors(
      new Pool({
        application_name: 'nestlock',
        connectionTimeoutMillis: commandTimeout,
        allowExitOnIdle: true,
        ...(strategy !== 'lease' && { max: poolSizeFor(this.settings) }),
        ...options,
        ...(url !== undefined && { connectionString: urlForPg(url) }),
      }),
    );
  }

  createPoolLike(application: () => Pool): Pool | undefined {
    const { options } = application();
    if (!options) return undefined;
    rejectOldDriver(application().Client);

    const { commandTimeout: connectionTimeoutMillis, strategy } = this.settings;

    /**
     * Copies the application's options. Keeps options such as `types` for transactions, which also run the
     * user's queries.
     */
    const currentOptions = (): object => {
      const { password, ...others } = application().options ?? {};
      const kept = Object.entries(others).filter(([name]) => strategy !== 'lease' || !APPLICATION_ONLY.test(name));
      return { ...Object.fromEntries(kept), password, application_name: 'nestlock', connectionTimeoutMillis };
    };

    const Pool = driverClassOf(application(), 'connect') as new (options: object) => Pool;
    function Client(): object {
      return new (application().Client)(currentOptions());
    }
    const pool = new Pool({
      Client,
      connectionTimeoutMillis,
      max: poolSizeFor(this.settings, options.max),
      allowExitOnIdle: true,
      onConnect: options.onConnect, // the application's hook that initialises connections
    });

    // Forward the event: the application may use it to initialise connections, for example with SET ROLE.
    pool.on('connect', (client: PostgresPoolClient) => {
      application().emit?.('connect', client);
    });
    return ignoreIdleErrors(pool);
  }

  sizeOf({ options }: Pool): number | undefined {
    return options?.max;
  }

  /**
   * Returns an unconnected client, which has resolved the address from the options, the URL and the
   * environment variables.
   */
  addressOf({ Client, options }: Pool): object {
    return options ? new Client(options) : {};
  }

  connect(pool: Pool): Promise<PostgresConnection> {
    return new Promise((resolve, reject) => {
      // Use a callback: with a promise, an error arriving together with the connection would have no listener and
      // crash the process.
      pool.connect((error, client) => {
        if (error) reject(error);
        else resolve(new PostgresConnection(client!));
      });
    });
  }

  isFull(error: unknown): boolean {
    return diagnosePostgres(error) === 'full';
  }

  async prepareBorrowed(connection: PostgresConnection): Promise<void> {
    const status = connection.client.getTransactionStatus?.() ?? 'I';
    if (status !== 'I') await connection.query('ROLLBACK'); // the application has left a transaction open
  }

  close(pool: Pool): Promise<void> {
    return pool.end();
  }

  run(connection: PostgresConnection, sql: string, ms: number, details?: StatementDetails): Promise<readonly Result[]> {
    const limit = Math.ceil(ms * SERVER_TIMEOUT_RATIO);
    if (!details?.values) return this.#runUnprepared(connection, sql, limit);

    const values = [String(limit), ...details.values];
    if (this.#isPooled) return this.#runUnprepared(connection, withValues(sql, values), limit);

    return connection.execute(sql, { name: nameOf(sql), values }).catch((error: unknown) => {
      const isForgotten = diagnosePostgres(error) === 'unprepared';
      if (!isForgotten && !hasState(error, State.insufficientPrivilege)) throw error;
      this.#isPooled ||= isForgotten;
      return this.#runUnprepared(connection, withValues(sql, values), limit);
    });
  }

  /**
   * Runs a statement with a timeout. If access is denied, resets the role and retries: another client of a pooler may
   * have changed it.
   */
  async #runUnprepared({ query }: Connection, sql: string, limit: number): Promise<readonly Result[]> {
    const limited = `SET LOCAL statement_timeout = ${limit}; ${sql}`;
    try {
      return (await query(limited)).slice(1);
    } catch (error) {
      if (!hasState(error, State.insufficientPrivilege)) throw error;
      return (await query(`SET LOCAL ROLE NONE; ${limited}`)).slice(2);
    }
  }

  isRefusal(error: unknown): boolean {
    return isRefusal(error) && diagnosePostgres(error) !== 'readOnly';
  }

  /**
   * Finds the discarded connections that still run a statement. Matches by process id or by SQL text, because behind a
   * pooler the process id is known only inside a transaction. Cancels nothing: a cancelled commit would become visible
   * before the synchronous standby has it.
   */
  async findRunning(abandoned: readonly Abandoned<PostgresConnection>[], query: Connection['query']) {
    const counts = abandoned.map(({ connection: { session = '', statement }, age }, i) => {
      // Do not match a wait for a row lock by its SQL: waiters in other processes send the same statement, and may
      // wait for minutes.
      const text = statement.endsWith(END_OF_WAIT) ? 'NULL' : inHex(statement.slice(0, STATEMENT_PREFIX_LENGTH));
      const isSame = `pid::text = ${literal(session)} OR left(query, ${STATEMENT_PREFIX_LENGTH}) = ${text}`;
      const isOldEnough = `query_start <= now() - interval '${Math.floor(age)} ms'`;
      return `count(*) FILTER (WHERE (${isSame}) AND ${isOldEnough}) AS "${i}"`;
    });

    const [, result] = await query(
      `SET LOCAL ROLE NONE; SELECT ${counts.join(', ')} FROM pg_stat_activity WHERE state = 'active'`,
    );
    return abandoned.filter((_, i) => Number(result!.rows[0]![i]) > 0).map(({ connection }) => connection);
  }
}

/** Rejects an address beside a URL: `pg` ignores it, even if the URL omits that part. @throws LockConfigError */
function rejectOptionsBeside(url: string, options: object, Client: ClientClass): void {
  rejectOverriddenOptions(options, { connectionString: url }, ['connectionString']);

  const names = ['host', 'port', 'database'].filter((name) => name in options);
  if (names.length === 0) return;

  const unconnected = new Client({ ...options, connectionString: urlForPg(url) });
  rejectOverriddenOptions(options, unconnected, names);
}

/**
 * Names a prepared statement by the hash of its SQL, because a pooler may share the session with another
 * version of nestlock.
 */
function nameOf(sql: string): string {
  return names.getOrInsertComputed(sql, () => {
    const hash = createHash('sha1').update(sql).digest('hex');
    return `nestlock ${hash}`;
  });
}

const names = new Map<string, string>();

/** Rejects a client without `unref`, with which an idle pool would crash the process. @throws LockConfigError */
function rejectOldDriver({ prototype }: ClientClass): void {
  if (!('unref' in prototype)) throw new LockConfigError('nestlock needs pg 8.7 or newer. Run: npm install pg@8');
}

function ignoreIdleErrors(pool: Pool): Pool {
  pool.on('error', () => undefined); // an idle connection failed, and the pool replaces it
  return pool;
}

function loadPg(): { readonly Pool: new (options: object) => Pool; readonly Client: ClientClass } {
  return loadDriver({
    caller: 'postgresBackend',
    name: 'pg',
    versions: ['8'],
    load(part, fail) {
      try {
        return (part === 'manifest' ? require('pg/package.json') : require('pg')) as unknown;
      } catch (error) {
        return fail(error);
      }
    },
  });
}
