import type { Result } from '../database/database';
import type { MysqlConnectionOfPool } from './client';

/** The result of a statement, and the state of the session after it. */
export interface MysqlResult extends Result {
  /**
   * A bit set of `Status` flags. `undefined` after a statement that returns rows, for which the driver
   * reports no status.
   */
  readonly status: number | undefined;
}

/** The server's status flags, from https://dev.mysql.com/doc/dev/mysql-server/latest/mysql__com_8h.html */
export const Status = { inTransaction: 1, autocommit: 2 } as const;

/** mysql2's result of a statement without rows. */
interface Header {
  readonly affectedRows: number | string;
  readonly insertId: number | string;
  readonly serverStatus?: number;
}

/** Query options that return all columns as strings, regardless of the options of the application's pool. */
const PLAIN = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  typeCast: (field: { string(encoding: string): string | null }): string | null => field.string('utf8'),
};

/**
 * Sends a statement. Prepares it only if it has `values`, because the server limits the number of prepared statements.
 */
export function send(
  connection: MysqlConnectionOfPool,
  sql: string,
  values: readonly (string | null)[] | undefined,
  callback: (error: Error | null, results: readonly MysqlResult[]) => void,
): void {
  const method = values ? 'execute' : 'query';
  connection[method]({ sql, ...PLAIN, values: values ?? [] }, (error, answer: unknown) => {
    let failure = error;
    let results: readonly MysqlResult[] = [];
    try {
      if (!error) results = resultsOf(answer);
    } catch (thrown) {
      failure = thrown as Error; // an unexpected reply, perhaps from a proxy. Throwing here would crash the process.
    }
    callback(failure, results);
  });
}

/**
 * Converts the driver's reply to results. A compound statement (`BEGIN … END`) returns several results, and the
 * first one has rows.
 */
function resultsOf(answer: unknown): readonly MysqlResult[] {
  const isCompound = Array.isArray(answer) && Array.isArray(answer[0]);
  return isCompound ? answer.map(resultOf) : [resultOf(answer)];
}

function resultOf(answer: unknown): MysqlResult {
  if (Array.isArray(answer)) return { rows: answer as MysqlResult['rows'], count: answer.length, status: undefined };
  const { affectedRows, insertId, serverStatus } = answer as Header;
  return { rows: [], count: Number(affectedRows), insertId: BigInt(insertId), status: serverStatus };
}
