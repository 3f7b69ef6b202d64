import type { LeaseRow } from '../kit/lease/row';
import type { LeaseStatements } from '../kit/lease/statements';
import { untilAvailable } from '../kit/requests';
import { endOf } from '../kit/row-names';
import type { Database, Result } from './database/database';
import { inBatches, type RowRange } from './database/batches';
import type { StrategyContext } from './database/strategy';

export interface SqlLeaseStatements extends LeaseStatements<Database> {
  readHeld(database: Database, range: RowRange): Promise<readonly LeaseRow[]>;
}

/** Yields the held rows whose names begin with `start`. Reads the table in batches. */
export async function* findHeldRows(context: StrategyContext<SqlLeaseStatements>, start: string) {
  const { tables, dialect, database, statements } = context;
  const to = endOf(start);
  const read = async (from: string, size: number) => {
    const next = await tables.use(() => dialect.tables.findNext(database, { from, to }, size));
    const rows = await tables.use(() => statements.readHeld(database, { from, to: next ?? to }));
    return { next, rows };
  };

  const batches = inBatches(context, start, (from, size) => untilAvailable(context, () => read(from, size)));
  for await (const { rows } of batches) yield* rows;
}

/** Parses a result row with the table's columns and `now`, all as strings. The columns of a missing row are null. */
export function rowOf(row: Result['rows'][number]): LeaseRow {
  const { name, holder, label, fence, expires_at, shared, now, awaited } = row as unknown as ColumnsAsText;
  return {
    name,
    holder,
    label,
    stamp: shared,
    fence: Number(fence),
    expiresAt: Number(expires_at),
    shared: JSON.parse(shared ?? '{}') as LeaseRow['shared'],
    now: Number(now),
    awaited: awaited === undefined || awaited === 'true',
    isMissing: name === null,
  };
}

export function byName(rows: readonly LeaseRow[]): ReadonlyMap<string, LeaseRow> {
  return new Map(rows.map((row) => [row.name, row]));
}

export function jsonOf(shared: object): string | null {
  return Object.keys(shared).length === 0 ? null : JSON.stringify(shared);
}

interface ColumnsAsText {
  readonly name: string;
  readonly holder: string | null;
  readonly label: string | null;
  readonly fence: string;
  readonly expires_at: string;
  readonly shared: string | null;
  readonly now: string;
  /** Whether a release must notify waiters. Only PostgreSQL has this column. */
  readonly awaited?: string;
}
