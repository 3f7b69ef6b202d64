import type { Result } from '../database/database';

/**
 * The statement's start time, in µs since 1970 on the server's clock.
 * Uses UTC, because daylight saving sets local time back.
 */
export const NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

/** Less than every fencing token and row version, which are times in µs since 1970. */
const MIN_TIME = 10n ** 14n;

/**
 * Returns the token or version that a statement has passed to `LAST_INSERT_ID(…)`, or `undefined` if the server has not
 * reported it. The insert id is 0 if a trigger has run, and the counter of an AUTO_INCREMENT column if one exists.
 */
export function reportedBy({ insertId = 0n }: Result): bigint | undefined {
  return insertId > MIN_TIME ? insertId : undefined;
}

export function textOf(value: unknown): string {
  return String(value);
}

export function quoted(name: string): string {
  return `\`${name.replaceAll('`', '``')}\``;
}

/** Returns a hexadecimal string literal, because some clients treat a question mark in a string as a placeholder. */
export function inHex(text: string): string {
  return `_ascii 0x${Buffer.from(text).toString('hex')}`;
}

/** Returns the JSON path of a holder's entry in the column `shared`. `holder` is a SQL expression. */
export function pathOf(holder: string, part = ''): string {
  return `CONCAT('$."', ${holder}, '"${part}')`;
}

/**
 * Makes a proxy that splits reads from writes send a SELECT of at most `count` rows to the primary.
 * The statement locks nothing: FOR UPDATE does not apply to a subquery, whose LIMIT keeps the server from merging it.
 * The outer LIMIT overrides `sql_select_limit`.
 */
export function onPrimary(select: string, count: number): string {
  return `SELECT * FROM (${select} LIMIT ${count}) found LIMIT ${count} FOR UPDATE`;
}

/** Combines statements into one compound statement, which stops at the first failure. MariaDB only. */
export function block(...statements: readonly string[]): string {
  const body = statements.map((statement) => `${statement}; `).join('');
  return `BEGIN NOT ATOMIC ${body}END`;
}

export interface MysqlServer {
  readonly isMariaDb: boolean;
  readonly version: string;
  /** Whether the server supports SKIP LOCKED and JSON_TABLE. */
  readonly isRecent: boolean;
  readonly isolation: string;
  /** The name of the variable that limits how long a statement runs. */
  readonly statementTime: string;
}

/** @param version - the result of VERSION(): "8.0.36", "10.11.6-MariaDB-log" */
export function serverOf(version: string): MysqlServer {
  const isMariaDb = /mariadb/i.test(version);
  const isAtLeast = (...least: readonly number[]): boolean => {
    const numbers = version.split('.', 3).map((part) => Number.parseInt(part, 10) || 0);
    const firstDifference = numbers.findIndex((number, i) => number !== (least[i] ?? 0));
    return firstDifference < 0 || numbers[firstDifference]! > (least[firstDifference] ?? 0);
  };

  return {
    isMariaDb,
    version,
    isRecent: isMariaDb ? isAtLeast(10, 6) : isAtLeast(8, 0, 19),
    isolation: isMariaDb && !isAtLeast(11, 1, 1) ? 'tx_isolation' : 'transaction_isolation',
    statementTime: isMariaDb ? 'max_statement_time' : 'max_execution_time',
  };
}
