// The specification of the conditional lease statements. backends/kit/shared-statements.test.ts compares each database with it.
import {
  type Entry,
  entryIdsOf,
  type LeaseRow,
  limitOf,
  micros,
  withoutEntries,
} from '../../lib/backends/kit/lease/row';
import type { Share } from '../../lib/backends/kit/lease/statements';

/** Returns the row after `LeaseStatements.share`, or `undefined` if the statement refuses the claims. */
export function afterShare(row: LeaseRow, { claims, yields, needed, limit, fences }: Share): LeaseRow | undefined {
  const { now } = row;
  const own = entryIdsOf(claims);
  const others = Object.entries(row.shared).filter(
    ([id, [ends, , , markEnds = 0]]) => !own.includes(id) && Math.max(ends, markEnds) > now,
  );
  const limits = others.map(([, [, permits]]) => permits).filter((permits) => permits > 0);
  if ((row.holder !== null && row.expiresAt > now) || (yields && limits.length < others.length)) return undefined;
  if (limits.length + needed > Math.min(limit, ...limits)) return undefined;
  const added = claims.map((claim): [string, Entry] => [
    claim.holder,
    [now + micros(claim.ttl), limitOf(claim), claim.label],
  ]);
  return {
    ...{ ...row, holder: null, label: claims[0]!.label, shared: Object.fromEntries([...others, ...added]) },
    expiresAt: Math.max(row.expiresAt, ...added.map(([, [ends]]) => ends)),
    fence: Math.max(row.fence + 1, now) + fences - 1,
  };
}

/** Returns the row after `LeaseStatements.amend`, or `undefined` if the row lacks one of the IDs. */
export function afterAmend(row: LeaseRow, ids: readonly string[], ttl?: number): LeaseRow | undefined {
  if (!ids.every((id) => id in row.shared)) return undefined;
  if (ttl === undefined) return withoutEntries(row, ids);
  const [end, shared] = [row.now + micros(ttl), { ...row.shared }];
  for (const id of ids) {
    const [ends, permits, label] = shared[id]!;
    shared[id] = [Math.max(ends, end), permits, label];
  }
  return { ...row, shared, expiresAt: Math.max(row.expiresAt, end) };
}

/** Returns the row after `LeaseStatements.takeReleased`, or `undefined` if the statement changes nothing. */
export function afterTakeReleased(row: LeaseRow, before: LeaseRow, taken: LeaseRow): LeaseRow | undefined {
  if (row.expiresAt !== 0 || row.fence !== before.fence) return undefined;

  const kept = Object.entries(row.shared).filter(([id]) => id in taken.shared || !(id in before.shared));
  return { ...taken, shared: Object.fromEntries(kept), awaited: row.awaited || taken.awaited };
}
