import { createHash } from 'node:crypto';
import { driverClassOf, loadDriver } from '../../../kit/driver';
import type { Connection, Result, StatementDetails } from '../database';
import { literal, withValues } from '../names';
import { poolSizeFor, type SqlSettings } from '../options';
import type { PoolDriver } from '../pooled-database';
import type { Abandoned } from '../session-limit';
import type { PostgresPool, PostgresPoolClient } from './client';
import { PostgresConnection } from './connection';
import { diagnosePostgres, hasState, isRefusal, State } from './errors';
import { inHex } from './sql';
import { urlForPg } from './url';

interface ClientClass {
  new (options: object): object;
  readonly prototype: { unref?(): void };
}

interface Pool extends PostgresPool {
  readonly options?: { readonly max?: number; readonly password?: unknown; readonly onConnect?: unknown };
  readonly Client: ClientClass;
  end(): Promise<void>;
}

/** The options of the application's pool that a connection for leases does not copy, because they change results or cancel statements. */
const FOR_APPLICATION =
  /^(types|binary|client_encoding|pipeline|(query|statement|lock|idle_in_transaction_session)_timeout)$/;

/** How many characters of a statement identify it. By default, `pg_stat_activity` shows 1,023 bytes. */
const IDENTIFYING = 500;

/** The server cancels a statement before the client stops waiting, so that the connection stays usable. */
const SERVER_PART = 0.9;

export class PostgresPools implements PoolDriver<Pool> {
  /** Whether a pooler sends each statement to another session, which does not know earlier prepared statements. */
  #isPooled = false;

  constructor(private readonly settings: SqlSettings<unknown>) {}

  createPool(): Pool {
    const { url, options, commandTimeout, strategy } = this.settings;
    const { Pool, Client } = loadPg();
    return watched(
      new Pool({
        application_name: 'nestlock',
        connectionTimeoutMillis: commandTimeout,
        allowExitOnIdle: hasUnref(Client),
        ...(strategy !== 'lease' && { max: poolSizeFor(this.settings) }),
        ...options,
        ...(url !== undefined && { connectionString: urlForPg(url) }),
      }),
    );
  }

  createPoolLike(application: () => Pool): Pool | undefined {
    const { options } = application();
    if (!options) return undefined;
    const { commandTimeout: connectionTimeoutMillis, strategy } = this.settings;
    /** Sections of transactions use their connection for data, so it keeps what changes values: `types`, `binary`, … */
    const optionsNow = (): object => {
      const { password, ...others } = application().options ?? {};
      const kept = Object.entries(others).filter(([name]) => strategy !== 'lease' || !FOR_APPLICATION.test(name));
      return { ...Object.fromEntries(kept), password, application_name: 'nestlock', connectionTimeoutMillis };
    };
    const Pool = driverClassOf(application(), 'connect') as new (options: object) => Pool;
    function Client(): object {
      return new (application().Client)(optionsNow());
    }
    const pool = new Pool({
      Client,
      connectionTimeoutMillis,
      max: poolSizeFor(this.settings, options.max),
      allowExitOnIdle: hasUnref(application().Client),
      onConnect: options.onConnect, // prepares connections, as the event below
    });
    // The application may prepare its connections in this event, for example by SET ROLE.
    pool.on('connect', (client: PostgresPoolClient) => void application().emit?.('connect', client));
    return watched(pool);
  }

  sizeOf({ options }: Pool): number | undefined {
    return options?.max;
  }

  /** Of a client that does not connect: it also knows the URL and the environment variables. */
  addressOf({ Client, options }: Pool): object {
    return options ? new Client(options) : {};
  }

  connect(pool: Pool): Promise<PostgresConnection> {
    return new Promise((resolve, reject) => {
      // With a promise, an error that arrives together with the connection would have no listener and end the process.
      pool.connect((error, client) => {
        if (error) reject(error);
        else resolve(new PostgresConnection(client!));
      });
    });
  }

  isFull(error: unknown): boolean {
    return diagnosePostgres(error) === 'full';
  }

  async borrow(application: Pool): Promise<PostgresConnection> {
    const connection = await this.connect(application);
    const status = connection.client.getTransactionStatus?.() ?? 'I';
    if (status !== 'I') await connection.query('ROLLBACK'); // a request has left it in a transaction
    return connection;
  }

  close(pool: Pool): Promise<void> {
    return pool.end();
  }

  run(connection: PostgresConnection, sql: string, ms: number, details?: StatementDetails): Promise<readonly Result[]> {
    const limit = Math.ceil(ms * SERVER_PART);
    if (!details?.values) return this.#runText(connection, sql, limit);
    const values = [String(limit), ...details.values];
    if (this.#isPooled) return this.#runText(connection, withValues(sql, values), limit);
    return connection.execute(sql, { name: nameOf(sql), values }).catch((error: unknown) => {
      const isForgotten = diagnosePostgres(error) === 'unprepared';
      if (!isForgotten && !hasState(error, State.missingRight)) throw error;
      this.#isPooled ||= isForgotten;
      return this.#runText(connection, withValues(sql, values), limit);
    });
  }

  /** Behind a pooler, another client may have changed the role of the session. */
  async #runText({ query }: Connection, sql: string, limit: number): Promise<readonly Result[]> {
    const limited = `SET LOCAL statement_timeout = ${limit}; ${sql}`;
    try {
      return (await query(limited)).slice(1);
    } catch (error) {
      if (!hasState(error, State.missingRight)) throw error;
      return (await query(`SET LOCAL ROLE NONE; ${limited}`)).slice(2);
    }
  }

  isRefusal(error: unknown): boolean {
    return isRefusal(error) && diagnosePostgres(error) !== 'readOnly';
  }

  /**
   * Finds a session by its id or, because a pooler hides the id outside transactions, by its statement. Cancels nothing: a cancelled
   * commit becomes visible before the synchronous standby has it.
   */
  async findRunning(abandoned: readonly Abandoned<PostgresConnection>[], query: Connection['query']) {
    const counts = abandoned.map(({ connection: { session = '', statement }, age }, i) => {
      // Waiters in other processes send the same statement, and may wait for minutes.
      const text = statement.endsWith('FOR UPDATE) AS locked') ? 'NULL' : inHex(statement.slice(0, IDENTIFYING));
      const isSame = `pid::text = ${literal(session)} OR left(query, ${IDENTIFYING}) = ${text}`;
      return `count(*) FILTER (WHERE (${isSame}) AND query_start <= now() - interval '${Math.floor(age)} ms') AS "${i}"`;
    });
    const [, result] = await query(
      `SET LOCAL ROLE NONE; SELECT ${counts.join(', ')} FROM pg_stat_activity WHERE state = 'active'`,
    );
    return abandoned.filter((_, i) => Number(result!.rows[0]![i]) > 0).map(({ connection }) => connection);
  }
}

/** The name of a prepared statement: one for each text, since a pooler may share the session with another version. */
function nameOf(sql: string): string {
  let name = names.get(sql);
  if (!name) names.set(sql, (name = `nestlock ${createHash('sha1').update(sql).digest('hex')}`));
  return name;
}

const names = new Map<string, string>();

/** Whether idle connections can let the process exit. Before pg 8.7, they could not, and its pool would fail. */
function hasUnref({ prototype }: ClientClass): boolean {
  return prototype.unref !== undefined;
}

function watched(pool: Pool): Pool {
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
