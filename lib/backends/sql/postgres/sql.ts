/** The server's clock at the moment of evaluation, in microseconds since 1970. */
export const NOW = epochMicros('clock_timestamp()');

/** When the transaction began, in microseconds since 1970. Different for each transaction of a connection. */
export const BEGUN_AT = epochMicros('now()');

/**
 * Converts a time to microseconds since 1970.
 * Avoids `extract`, which computes with `numeric` and takes ten times as long.
 */
export function epochMicros(time: string): string {
  return `(date_part('epoch', ${time}) * 1e6)::bigint`;
}

/**
 * A statement prefix that forces an index scan.
 * On a table without statistics, the planner might otherwise scan all rows for a range.
 */
export const BY_INDEX = 'SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;';

/**
 * `BY_INDEX` for a range of keys. If the index has another collation than "C", the planner must scan all rows anyway.
 * Before PostgreSQL 18, it gives that plan so high a cost that the server would spend hundreds of ms on compiling it.
 */
export const RANGE_BY_INDEX = `${BY_INDEX} SET LOCAL jit = off;`;

/**
 * How long a batch waits for a row that another transaction has locked, in ms.
 * After that, its requests are sent one by one.
 */
export const BATCH_WAIT = 50;

/**
 * The channel that notifies waiters of a release.
 * The payload is `<row name>`, or `next <ids of the first waiters> <row name>`.
 */
export const CHANNEL = 'nestlock';

/**
 * An always-true WHERE condition. As a side effect, it limits the statement's wait for a row lock to `$1` ms.
 * `statement_timeout` would need an extra statement.
 */
export const LIMIT_WAIT = "set_config('lock_timeout', $1, true) <> ''";

/**
 * An expression that lets the statement commit without waiting for the disk or a standby. Never use it to grant or
 * extend a lease. If a crash loses a release, the lock only lasts until it expires: the commit of the next holder
 * flushes all earlier commits.
 */
export const ASYNC_COMMIT = "set_config('synchronous_commit', 'off', true)";

/**
 * The end of the statement with which a lock's transaction waits for its row. Closes the subquery that selects the row.
 * `PostgresPools.findRunning` recognises a wait by this string, so no other statement may end with it.
 */
export const END_OF_WAIT = 'FOR UPDATE) AS locked';

/**
 * Returns a result column that notifies waiters.
 * PostgreSQL commits transactions with NOTIFY one at a time, so the commit must be fast.
 */
export function notifyIf(condition: string, row: string): string {
  return `CASE WHEN ${condition} THEN pg_notify('${CHANNEL}', ${row})::text || ${ASYNC_COMMIT} END AS notified`;
}

/** Reads a column that the statement has cast to text, since applications can set their own parsers for other types. */
export function textOf(value: unknown): string {
  return String(value);
}

/** Returns a hex-encoded string expression, because some clients treat a question mark in a string as a placeholder. */
export function inHex(text: string): string {
  return `convert_from(decode('${Buffer.from(text).toString('hex')}', 'hex'), 'UTF8')`;
}

/**
 * Like `inHex`, for a row name, which is ASCII without backslashes. This expression takes the collation of the column
 * that it is compared with. The result of `convert_from` has the collation "C", which conflicts with any other.
 */
export function rowInHex(row: string): string {
  return `encode(decode('${Buffer.from(row).toString('hex')}', 'hex'), 'escape')`;
}

/**
 * Returns an expression that fails with `word` in the error message, so that a COMMIT in the same request
 * is not executed.
 */
export function failWith(word: string): string {
  // The value is not a constant, whose cast would already fail during parsing.
  return `concat('${word} ', pg_backend_pid())::integer`;
}
