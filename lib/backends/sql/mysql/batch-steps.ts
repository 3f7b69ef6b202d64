import { micros } from '../../kit/lease/row';
import type { Holder } from '../../kit/lease/statements';
import type { RowClaim } from '../../kit/row-names';
import type { Connection } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import type { BatchSteps, Snapshot } from './lease-batch';
import { readSnapshot } from './lease-rows';
import { holderColumns, unlockedRows } from './row-lists';
import { NOW } from './sql';
import { truncateLabel } from './table';

/** The statements of `lease-batch.ts`. They share one connection, so that a batch waits in the backlog only once. */
export class MysqlBatchSteps implements BatchSteps {
  constructor(
    private readonly connection: Pick<Connection, 'query'>,
    private readonly table: string,
  ) {}

  read(claims: readonly Holder[]): Promise<Snapshot> {
    return readSnapshot(this.connection, this.table, claims);
  }

  async insert(claims: readonly RowClaim[]): Promise<void> {
    // Sort by row name, so that concurrent batches lock their rows in the same order.
    const sorted = [...claims].sort((a, b) => (a.row < b.row ? -1 : 1));
    const values = sorted.map(({ row, holder, label, fences, ttl }) => {
      const strings = [row, holder, truncateLabel(label)].map(literal).join(', ');
      return `(${strings}, ${NOW} + ${fences - 1}, ${NOW} + ${micros(ttl)}, ${NOW})`;
    });

    await this.connection.query(sql`
      INSERT INTO ${this.table} (\`key\`, holder, label, fence, expires_at, used_at)
      VALUES ${values.join(', ')}
      ON DUPLICATE KEY UPDATE fence = fence -- another process has created the row since it was read
    `);
  }

  async take(claims: readonly RowClaim[]): Promise<void> {
    const selectLists = claims.map((claim) => {
      const label = literal(truncateLabel(claim.label));
      return `${holderColumns(claim)}, ${label} AS label, ${claim.fences - 1} AS extra, ${micros(claim.ttl)} AS ttl`;
    });

    await this.connection.query(sql`
      UPDATE ${unlockedRows(this.table, selectLists)} SET
        l.holder = v.h,
        l.label = v.label,
        l.fence = GREATEST(l.fence + 1, ${NOW}) + v.extra, -- tokens increase even if the clock was set back
        l.expires_at = ${NOW} + v.ttl
      WHERE l.expires_at <= ${NOW} -- another process may have acquired the row since it was read
        AND l.shared IS NULL -- an entry may belong to a waiter for which the lock is reserved
    `);
  }

  async release(claims: readonly Holder[]): Promise<number> {
    const [result] = await this.connection.query(sql`
      UPDATE ${unlockedRows(this.table, claims.map(holderColumns))}
      SET l.holder = NULL, l.label = NULL, l.expires_at = 0, l.used_at = ${NOW}
      WHERE l.holder = v.h -- a late release must not end the lease of the next holder
    `);
    return result!.count;
  }
}
