import type { RowClaim } from '../../kit/row-names';
import { BATCH_WAIT, BY_INDEX, NOW, rowInHex, textOf } from './sql';
import type { Database, Result } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import type { DoneRecord, DoneStatements } from '../done-work';

/** A transaction-local setting. `find` sets it, so that `setWithin` can tell that the transaction is still open. */
const WAS_READ = 'nestlock.record_read';

export class PostgresDone implements DoneStatements {
  constructor(private readonly names: { readonly table: string }) {}

  find(row: string): string {
    return sql`
      SELECT (${NOW})::text AS now, version::text AS began, expires_at::text AS ends,
        set_config('${WAS_READ}', 'true', true)
      FROM (VALUES (1)) AS one
      LEFT JOIN ${this.names.table} ON key = ${rowInHex(row)}
    `;
  }

  set(row: string, began: string, ms: number, lease?: RowClaim): string {
    if (!lease) return this.#upsert(row, began, ms, '');

    // Writes nothing if the lease is lost.
    return `WITH held AS (${this.#lock(lease)}) ${this.#upsert(row, began, ms, 'FROM held')}`;
  }

  setWithin(row: string, began: string, ms: number): string {
    const isInTransaction = `current_setting('${WAS_READ}', true) = 'true'`;
    return `${this.#upsert(row, began, ms, `WHERE ${isInTransaction}`)} RETURNING key`;
  }

  /** @param condition - the clauses after the select list, which may prevent the write */
  #upsert(row: string, began: string, ms: number, condition: string): string {
    const until = `${NOW} + ${ms * 1_000}`;
    return sql`
      INSERT INTO ${this.names.table} AS done (key, version, expires_at, used_at)
      SELECT ${rowInHex(row)}, ${began}, ${until}, ${until} ${condition}
      ON CONFLICT (key) DO UPDATE SET
        version = greatest(done.version, ${began}),
        expires_at = ${until},
        used_at = ${until}
    `;
  }

  async findAll(database: Database, rows: readonly string[]): Promise<Result['rows']> {
    const results = await database.query(sql`
      ${BY_INDEX}
      SELECT (${NOW})::text AS now, key AS name, version::text AS began
      FROM (VALUES (1)) AS one
      LEFT JOIN ${this.names.table} ON key IN (${rows.map(literal).join(', ')})
    `);
    return results.at(-1)!.rows;
  }

  async setAll(database: Database, records: readonly DoneRecord[]): Promise<readonly string[]> {
    const list = records.map(({ row, began, ms, lease }) => {
      const strings = [row, lease.row, lease.holder].map(literal).join(', ');
      return `(${strings}, ${began}, ${ms * 1_000})`;
    });

    const results = await database.query(sql`
      ${BY_INDEX}
      SET LOCAL lock_timeout = ${BATCH_WAIT};

      INSERT INTO ${this.names.table} AS done (key, version, expires_at, used_at)
      SELECT v.key, v.began, ${NOW} + v.duration, ${NOW} + v.duration
      FROM (VALUES ${list.join(', ')}) AS v (key, lease, holder, began, duration),
        LATERAL (
          SELECT FROM ${this.names.table}
          WHERE key = v.lease AND holder = v.holder AND expires_at > ${NOW} -- the lease is still held
          FOR UPDATE SKIP LOCKED -- no other claim can take the lease before the record is committed
        ) AS held
      ON CONFLICT (key) DO UPDATE SET
        version = greatest(done.version, excluded.version),
        expires_at = excluded.expires_at,
        used_at = excluded.used_at
      RETURNING key
    `);
    return results.at(-1)!.rows.map(({ key }) => textOf(key));
  }

  remove(row: string, began: string): string {
    return `DELETE FROM ${this.names.table} WHERE key = ${literal(row)} AND version = ${began}`;
  }

  #lock({ row, holder }: RowClaim): string {
    return sql`
      SELECT 1 FROM ${this.names.table}
      WHERE key = ${literal(row)} AND holder = ${literal(holder)} AND expires_at > ${NOW} -- the lease is still held
      FOR UPDATE -- no other claim can take the lease before the record is committed
    `;
  }
}
