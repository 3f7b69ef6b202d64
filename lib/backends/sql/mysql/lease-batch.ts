// Acquires and releases many leases at once. MySQL has no RETURNING, and cannot limit one statement's wait for a row.
// A batch therefore has three steps, each with its own commit:
//
// 1. Read the rows without locking them.
// 2. Insert the missing rows, and update the existing rows that no transaction has locked. The update names only
//    existing rows, because InnoDB would lock the gap of a missing row. Each write checks its conditions again.
// 3. Read the outcome. A request that has not succeeded is left to the statement for a single row.
import { type LeaseRow, micros } from '../../kit/lease/row';
import type { Holder } from '../../kit/lease/statements';
import type { RowClaim } from '../../kit/row-names';
import { messageOf } from '../../kit/unavailable';
import { isRefusal } from './errors';

export interface Snapshot {
  /** The server's time, in µs. */
  readonly now: number;
  /** The rows that exist, by name. */
  readonly rows: ReadonlyMap<string, LeaseRow>;
}

export interface BatchSteps {
  read(claims: readonly Holder[]): Promise<Snapshot>;
  /** Creates each row with its claim as the holder. Leaves existing rows unchanged. */
  insert(claims: readonly RowClaim[]): Promise<void>;
  /** Acquires the free rows. Skips locked rows. */
  take(claims: readonly RowClaim[]): Promise<void>;
  /** Releases the rows that the claims hold, and resolves with their number. Skips locked rows. */
  release(claims: readonly Holder[]): Promise<number>;
}

/**
 * Resolves with the first fencing token of each granted claim. Never reports a row as held, because a proxy may have
 * sent the read to a replica that lags.
 */
export async function takeAll(steps: BatchSteps, claims: readonly RowClaim[]): Promise<Map<string, bigint>> {
  const tokens = new Map<string, bigint>();
  const before = await steps.read(claims);
  const missing = claims.filter(({ row }) => !before.rows.has(row));
  const free = claims.filter(({ row }) => isFree(before.rows.get(row)));
  const attempted = [...missing, ...free];
  if (attempted.length === 0) return tokens;

  if (missing.length > 0) await steps.insert(missing);
  if (free.length > 0) await steps.take(free).catch(ignoreRefusal);
  const after = await steps.read(attempted).catch(throwUnknownOutcome);

  for (const { row, holder, ttl, fences } of attempted) {
    const found = after.rows.get(row);
    if (found?.holder !== holder) continue;

    // An earlier attempt of the same claim may have written the row, with an earlier expiry.
    const hasFullTtl = found.expiresAt >= before.now + micros(ttl);
    if (hasFullTtl) tokens.set(row, BigInt(found.fence - fences + 1));
  }
  return tokens;
}

/** Resolves with `true` for each row that its claim held when the batch began, and no longer holds. */
export async function releaseAll(steps: BatchSteps, claims: readonly Holder[]): Promise<Map<string, boolean>> {
  const before = await steps.read(claims);
  const held = claims.filter((claim) => isHolder(claim, before));
  if (held.length === 0) return new Map();

  const count = await steps.release(held);
  let released = held;
  if (count < held.length) {
    const after = await steps.read(held).catch(throwUnknownOutcome);
    released = held.filter((claim) => !isHolder(claim, after));
  }
  return new Map(released.map(({ row }) => [row, true]));
}

function isFree(row: LeaseRow | undefined): boolean {
  if (!row) return false;
  return row.expiresAt <= row.now && Object.keys(row.shared).length === 0;
}

function isHolder({ row, holder }: Holder, { rows }: Snapshot): boolean {
  return rows.get(row)?.holder === holder;
}

/** Lets a batch continue after a refused update, whose requests are then left to single statements. */
function ignoreRefusal(error: unknown): void {
  if (!isRefusal(error)) throw error;
}

/** Wraps a refusal, which would tell the callers that the batch's earlier statements had no effect either. */
function throwUnknownOutcome(cause: unknown): never {
  throw isRefusal(cause) ? new Error(messageOf(cause), { cause }) : cause;
}
