// The statements that delete unused rows. `TableStatements` describes them, and `Purge` schedules them.
import type { RowRange } from '../database/batches';
import type { Database } from '../database/database';
import { literal, PURGE_ROW } from '../database/names';
import { sql } from '../database/sql-template';
import type { PostgresNames } from './names';
import { addRow, within } from './rows';
import { NOW, RANGE_BY_INDEX, textOf } from './sql';

export async function purge(database: Database, names: PostgresNames, range: RowRange, idle: number): Promise<void> {
  const before = `${NOW} - ${idle * 1_000}`;
  await database.query(sql`
    ${RANGE_BY_INDEX}
    DELETE FROM ${names.table}
    WHERE key = ANY(ARRAY(
      SELECT key FROM ${names.table}
      WHERE ${within(range)}
        AND used_at < ${before}
        AND expires_at < ${before} -- keeps a held lease: taking an exclusive one does not update used_at
      FOR UPDATE SKIP LOCKED -- keeps a row that a transaction holds, without waiting for it
    ))
  `);
}

export async function beginPurge(database: Database, names: PostgresNames, ms: number): Promise<string | undefined> {
  await addRow(database, names, PURGE_ROW);
  const [result] = await database.query(sql`
    UPDATE ${names.table} SET used_at = ${NOW} + ${ms * 1_000}
    WHERE key = ${literal(PURGE_ROW)}
      AND used_at <= ${NOW} -- the purge is due, and no other process has begun it
    RETURNING coalesce(label, '') AS label
  `);
  return result!.rows[0] && textOf(result!.rows[0]['label']);
}

export async function postponePurge(database: Database, names: PostgresNames, ms: number, from: string): Promise<void> {
  await database.query(sql`
    UPDATE ${names.table} SET used_at = ${NOW} + ${ms * 1_000}, label = ${literal(from)}
    WHERE key = ${literal(PURGE_ROW)}
  `);
}
