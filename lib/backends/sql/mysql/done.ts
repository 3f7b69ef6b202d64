import type { RowClaim } from '../../kit/row-names';
import { inHex, NOW } from './sql';
import { literal } from '../database/names';
import type { DoneStatements } from '../done-work';

export class MysqlDone implements DoneStatements {
  constructor(private readonly names: { readonly table: string }) {}

  find(row: string): string {
    const record = `(SELECT 1 AS one) one LEFT JOIN ${this.names.table} ON \`key\` = ${inHex(row)}`;
    return `SELECT ${NOW} AS now, version AS began, expires_at AS ends FROM ${record}`;
  }

  set(row: string, began: string, ms: number, lease?: RowClaim): string {
    const until = `${NOW} + ${ms * 1_000}`;
    return (
      `INSERT INTO ${this.names.table} (\`key\`, version, expires_at, used_at) ` +
      `SELECT ${inHex(row)}, ${began}, ${until}, ${until} FROM ${lease ? this.#lock(lease) : 'DUAL'} ON DUPLICATE KEY UPDATE ` +
      `version = GREATEST(version, ${began}), expires_at = ${until}, used_at = ${until}`
    );
  }

  remove(row: string, began: string): string {
    return `DELETE FROM ${this.names.table} WHERE \`key\` = ${literal(row)} AND version = ${began}`;
  }

  #lock({ row, holder }: RowClaim): string {
    const isHeld = `\`key\` = ${literal(row)} AND holder = ${literal(holder)} AND expires_at > ${NOW}`;
    return `(SELECT 1 FROM ${this.names.table} WHERE ${isHeld} FOR UPDATE) held`;
  }
}
