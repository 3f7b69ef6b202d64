import type { Check, OptionTable, Resolved } from '../../../core/input/checks';
import {
  butGot,
  checkNames,
  expected,
  flag,
  integer,
  oneOf,
  option,
  plainObject,
  resolveOptions,
  show,
} from '../../../core/input/checks';
import { duration } from '../../../core/input/duration';
import { LockConfigError } from '../../../core/errors';
import type { Duration, OrUndefined } from '../../../core/options';
import { connectionUrl, type UrlFormat } from '../../kit/connection-url';
import { checkSources, source } from '../../kit/sources';

/**
 * The locking strategy of a SQL backend:
 *
 * - `'lease'`: a row records the holder and the expiry time. A held lock does not occupy a connection.
 *   A holder that is paused beyond the `ttl` can still commit, so a lease alone does not protect money or stock.
 * - `'transaction'`: a transaction locks a row (`SELECT … FOR UPDATE`).
 *   The critical section can write through that transaction.
 * - `'optimistic'`: nothing is locked. The critical section writes through a transaction that commits only if no other
 *   critical section for the key has committed in the meantime. Otherwise, the critical section is retried.
 */
export type SqlStrategy = 'lease' | 'transaction' | 'optimistic';

/** Options shared by the SQL backends. Pass either `pool` or `url`, or only `options`. */
export interface SqlBackendOptions<Pool> {
  /**
   * Your connection pool or TypeORM `DataSource`. nestlock copies its settings and opens separate connections.
   *
   * The pool's listeners also run on those connections. `connect` listeners (`connection` in mysql2) run when a
   * connection opens, `acquire` listeners when a critical section first uses `transactionOf`, and `release` listeners
   * when that critical section ends.
   */
  pool?: Pool;
  /**
   * The connection string from which the backend creates its own pool: `postgres://user:password@host:5432/database` or
   * `mysql://user:password@host:3306/database`.
   */
  url?: string;
  /** Driver options for the backend's own pool, with or without `url`. Not allowed with `pool`. */
  options?: object;
  /** The locking strategy. See `SqlStrategy`. Default: `'lease'`. */
  strategy?: SqlStrategy;
  /**
   * The name of the lock table, optionally with a schema or MySQL database, such as `'app.locks'`.
   * Default: `'nestlock'`.
   *
   * In PostgreSQL, a table without a schema is created in the current schema, or in the schema `nestlock` if Prisma
   * Migrate or Drizzle Kit manages the database.
   */
  table?: string;
  /**
   * Whether to create the lock table if it is missing.
   * With `false`, create it in a migration with the DDL from `postgresTable()` or `mysqlTable()`. Default: `true`.
   */
  createTable?: boolean;
  /**
   * How long to wait for a response before the call rejects with `LockUnavailableError`. At least 10 ms.
   * Default: `'2s'`.
   */
  commandTimeout?: Duration;
  /**
   * The maximum number of connections that locks can occupy in this process.
   * Only for the strategies `'transaction'` and `'optimistic'`. Default: half the size of the pool.
   */
  maxConnections?: number;
  /**
   * The maximum number of times that a conflicting critical section runs before the call rejects with
   * `LockConflictError`. Only for the strategy `'optimistic'`. Default: 5.
   *
   * Some errors in your code also count as conflicts: serialization failures (40001) and deadlocks (40P01) in
   * PostgreSQL, and deadlocks (1213) and lock wait timeouts (1205) in MySQL. Such an error becomes the `cause` of
   * `LockConflictError`. Each retry follows a random delay. A critical section that has not asked for its transaction
   * is never retried.
   */
  attempts?: number;
}

export interface SqlFamily<Pool> {
  /** The name of the public factory, for messages, such as `postgresBackend`. */
  readonly caller: string;
  readonly urls: Omit<UrlFormat, 'what'>;
  readonly exampleUrl: string;
  readonly driver: string;
  isPool(value: unknown): value is Pool;
}

/**
 * The number of connections for short statements, in addition to those that transactions occupy while they hold locks.
 */
const STATEMENT_CONNECTIONS = 5;

type PoolSettings = Pick<SqlSettings<unknown>, 'strategy' | 'maxConnections'>;

/**
 * Returns how many connections locks may occupy.
 *
 * @param size - the size of the application's pool, 10 by default in all drivers
 */
export function maxConnectionsOf({ maxConnections }: PoolSettings, size = 10): number {
  return maxConnections ?? Math.max(1, Math.floor(size / 2));
}

/** Returns the maximum number of connections that the backend opens, given the size of the application's pool. */
export function poolSizeFor(settings: PoolSettings, size?: number): number {
  return STATEMENT_CONNECTIONS + (settings.strategy === 'lease' ? 0 : maxConnectionsOf(settings, size));
}

/** PostgreSQL truncates names after 63 bytes, and the sequence's name adds six bytes (`_fence`) to the table's name. */
const MAX_TABLE_LENGTH = 57;

/** Validates a table name, and splits it into the optional schema and the table. */
export const tableName: Check<readonly string[]> = (name, value) => {
  const parts = typeof value === 'string' ? value.split('.') : [];
  const isName = (part: string): boolean => /^[A-Za-z_][A-Za-z0-9_]*$/.test(part) && part.length <= MAX_TABLE_LENGTH;
  if (parts.length > 0 && parts.length <= 2 && parts.every(isName)) return parts;
  throw new LockConfigError(
    `Expected "${name}" to be a name such as "nestlock" or "app.nestlock" (letters, digits, underscores; at most ` +
      `${MAX_TABLE_LENGTH} each), got ${show(value)}.`,
  );
};

const STRATEGIES: readonly SqlStrategy[] = ['lease', 'transaction', 'optimistic'];
const STRATEGY_LIST = `one of ${STRATEGIES.join(', ')} (pessimistic locking with FOR UPDATE is "transaction")`;

const OPTIONS = {
  strategy: option(oneOf(STRATEGIES, STRATEGY_LIST), 'lease' as const),
  table: option(tableName, ['nestlock']),
  createTable: option(flag, true),
  commandTimeout: option(duration(10), 2_000),
  maxConnections: option(integer(1, 10_000)),
  attempts: option(integer(1, 1_000)),
};

/** The options with their defaults. Times in ms. */
export interface SqlSettings<Pool> extends Resolved<typeof OPTIONS> {
  readonly pool: Pool | undefined;
  readonly url: string | undefined;
  readonly options: object;
}

/** Validates the options and applies defaults. @param more - the database-specific options. @throws LockConfigError */
export function resolveSqlOptions<Pool extends object, More extends object = object>(
  target: string | Pool | OrUndefined<SqlBackendOptions<Pool>>,
  family: SqlFamily<Pool>,
  more = {} as OptionTable<More>,
): SqlSettings<Pool> & More {
  const { caller, exampleUrl, driver, urls, isPool } = family;
  if (typeof target === 'string' || target instanceof URL) {
    return resolveSqlOptions({ url: String(target) }, family, more);
  }
  if (isPool(target)) return resolveSqlOptions<Pool, More>({ pool: target }, family, more);

  const isObject = typeof target === 'object' && target !== null;
  const isClient = isObject && typeof (target as { query?: unknown }).query === 'function';
  if (!isObject || isClient) {
    throw new LockConfigError(
      `Expected the argument of ${caller}() to be a URL such as "${exampleUrl}", a pool of ${driver}, ` +
        `a DataSource of TypeORM or options, ${butGot(target)}`,
    );
  }

  const table = {
    pool: source((name, value): Pool => {
      if (isPool(value)) return value;
      throw expected(name, `a pool of ${driver} or a DataSource of TypeORM`, value);
    }),
    url: source(connectionUrl({ ...urls, what: `a URL such as "${exampleUrl}"` })),
    options: option(plainObject(`an object with options for a pool of ${driver}`)),
    ...OPTIONS,
    ...more,
  };

  checkNames(caller, target, table); // first, since a misspelt "url" would count as missing
  checkSources(caller, target, ['pool', 'url']);
  const given = resolveOptions<SqlSettings<Pool> & More>(caller, target, table as never);
  checkStrategy(given);
  return { ...given, options: given.options ?? {} };
}

/** @throws LockConfigError */
function checkStrategy({ strategy, maxConnections, attempts }: SqlSettings<unknown>): void {
  if (maxConnections !== undefined && strategy === 'lease') {
    throw new LockConfigError(
      '"maxConnections" cannot be used with the strategy "lease", which occupies no connections.',
    );
  }
  if (attempts !== undefined && strategy !== 'optimistic') {
    throw new LockConfigError(`"attempts" can only be used with the strategy "optimistic", got "${strategy}".`);
  }
}
