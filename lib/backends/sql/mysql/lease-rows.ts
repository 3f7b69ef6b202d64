// Reads lease rows, and converts their entries from and to the stored form.
import type { Entry, LeaseRow } from '../../kit/lease/row';
import type { Database } from '../database/database';
import { literal } from '../database/names';
import { byName, rowOf } from '../lease-statements';
import type { Snapshot } from './lease-batch';
import { limitTo } from './row-lists';
import { NOW } from './sql';
import { truncateLabel } from './table';

/** Reads rows without locking them. @param from - the rest of the statement after FROM */
export async function readRows(database: Pick<Database, 'query'>, from: string): Promise<readonly LeaseRow[]> {
  const [result] = await database.query(
    `SELECT \`key\` AS name, holder, label, fence, expires_at, shared, ${NOW} AS now FROM ${from}`,
  );
  const rows = result!.rows.map(rowOf);
  return rows.map((row) => ({ ...row, shared: withoutIds(row.shared) }));
}

export async function readSnapshot(
  database: Pick<Database, 'query'>,
  table: string,
  requests: readonly { readonly row: string }[],
): Promise<Snapshot> {
  const keys = requests.map(({ row }) => literal(row)).join(', ');
  // The outer join returns the server's time even if no row exists.
  const from = `(SELECT 1) one LEFT JOIN ${table} ON \`key\` IN (${keys}) ${limitTo(requests)}`;
  const found = await readRows(database, from);
  const existing = found.filter(({ isMissing }) => !isMissing);
  return { now: found[0]!.now, rows: byName(existing) };
}

/** Converts the entries to their stored form, which has the id as its third value. */
export function withIds(shared: LeaseRow['shared']): LeaseRow['shared'] {
  return mapEntries(shared, (id, [ends, permits, label, ...rest]) => [
    ends,
    permits,
    id,
    truncateLabel(label as string),
    ...rest,
  ]);
}

/** Removes the id from each stored entry. */
function withoutIds(shared: LeaseRow['shared']): LeaseRow['shared'] {
  return mapEntries(shared, (_, [ends, permits, _id, ...rest]) => [ends, permits, ...rest]);
}

function mapEntries(
  shared: LeaseRow['shared'],
  change: (id: string, entry: readonly unknown[]) => unknown,
): LeaseRow['shared'] {
  return Object.fromEntries(Object.entries(shared).map(([id, entry]) => [id, change(id, entry) as Entry]));
}
