import type { RowClaim } from '../../kit/row-names';
import { inHex, NOW } from './sql';
import { literal } from '../database/names';
import type { DoneStatements } from '../done-work';

export class PostgresDone implements DoneStatements {
  constructor(private readonly names: { readonly table: string }) {}

  find(row: string): string {
    const record = `(VALUES (1)) AS one LEFT JOIN ${this.names.table} ON key = ${inHex(row)}`;
    return `SELECT (${NOW})::text AS now, version::text AS began, expires_at::text AS ends FROM ${record}`;
  }

  set(row: string, began: string, ms: number, lease?: RowClaim): string {
    const until = `${NOW} + ${ms * 1_000}`;
    return (
      `${lease ? `WITH held AS (${this.#lock(lease)}) ` : ''}` +
      `INSERT INTO ${this.names.table} AS done (key, version, expires_at, used_at) ` +
      `SELECT ${inHex(row)}, ${began}, ${until}, ${until} ${lease ? 'FROM held ' : ''}ON CONFLICT (key) DO UPDATE ` +
      `SET version = greatest(done.version, ${began}), expires_at = ${until}, used_at = ${until}`
    );
  }

  remove(row: string, began: string): string {
    return `DELETE FROM ${this.names.table} WHERE key = ${literal(row)} AND version = ${began}`;
  }

  #lock({ row, holder }: RowClaim): string {
    const isHeld = `key = ${literal(row)} AND holder = ${literal(holder)} AND expires_at > ${NOW}`;
    return `SELECT 1 FROM ${this.names.table} WHERE ${isHeld} FOR UPDATE`;
  }
}
