import type { RowRange } from '../database/batches';
import type { Database } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import type { PostgresNames } from './names';
import { NOW, RANGE_BY_INDEX, textOf } from './sql';

/** Ranges of rows need byte order, also if an ORM has created the column with another collation. */
const KEY_BY_BYTES = 'key COLLATE "C"';

/** Returns the SQL condition for the rows of a range. */
export function within({ from, to }: RowRange): string {
  return `${KEY_BY_BYTES} >= ${literal(from)} AND ${KEY_BY_BYTES} < ${literal(to)}`;
}

/** Inserts the row unless it exists. Resolves with the row's `version` column. */
export async function addRow(database: Pick<Database, 'query'>, names: PostgresNames, row: string): Promise<string> {
  const results = await database.query(sql`
    INSERT INTO ${names.table} (key, version, used_at)
    VALUES (${literal(row)}, ${NOW}, ${NOW})
    ON CONFLICT (key) DO NOTHING;

    SELECT version::text AS version FROM ${names.table} WHERE key = ${literal(row)}
  `);
  return textOf(results.at(-1)!.rows[0]?.['version'] ?? 0);
}

/** Resolves with the name of the row after the first `size` rows of the range, if there is one. */
export async function findNext(
  database: Database,
  names: PostgresNames,
  range: RowRange,
  size: number,
): Promise<string | undefined> {
  const results = await database.query(sql`
    ${RANGE_BY_INDEX}
    SELECT key FROM ${names.table} WHERE ${within(range)} ORDER BY ${KEY_BY_BYTES} LIMIT 1 OFFSET ${size}
  `);
  const [row] = results.at(-1)!.rows;
  return row && textOf(row['key']);
}
