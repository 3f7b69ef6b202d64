import type { RowClaim } from '../../kit/row-names';
import { inHex, NOW } from './sql';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import type { DoneStatements } from '../done-work';

export class MysqlDone implements DoneStatements {
  constructor(private readonly names: { readonly table: string }) {}

  find(row: string): string {
    return sql`
      SELECT ${NOW} AS now, version AS began, expires_at AS ends
      FROM (SELECT 1 AS one) one
      LEFT JOIN ${this.names.table} ON \`key\` = ${inHex(row)}
    `;
  }

  set(row: string, began: string, ms: number, lease?: RowClaim): string {
    const until = `${NOW} + ${ms * 1_000}`;
    const source = lease ? this.#lock(lease) : 'DUAL';
    return sql`
      INSERT INTO ${this.names.table} (\`key\`, version, expires_at, used_at)
      SELECT ${inHex(row)}, ${began}, ${until}, ${until}
      FROM ${source} -- writes nothing if a given lease is lost
      ON DUPLICATE KEY UPDATE
        version = GREATEST(version, ${began}),
        expires_at = ${until},
        used_at = ${until}
    `;
  }

  remove(row: string, began: string): string {
    return `DELETE FROM ${this.names.table} WHERE \`key\` = ${literal(row)} AND version = ${began}`;
  }

  #lock({ row, holder }: RowClaim): string {
    return sql`
      (
        SELECT 1 FROM ${this.names.table}
        WHERE \`key\` = ${literal(row)}
          AND holder = ${literal(holder)} AND expires_at > ${NOW} -- the lease is still held
        FOR UPDATE -- no other claim can take the lease before the record is committed
      ) held
    `;
  }
}
