import { type LockBackend, provableUntil } from '../../../core/backend';
import { orUnavailable } from '../requests';
import type { LeaseGrant } from './grant';
import type { LeaseRows } from './rows';

/** How many rows are renewed at once. */
const BATCH = 100;

export async function renew(rows: LeaseRows, grants: readonly LeaseGrant[]): ReturnType<LockBackend['renew']> {
  const sentAt = rows.context.clock.now();
  const answers = new Map<LeaseGrant, number | null | undefined>();
  let failure: Error | undefined;
  for (const batch of batchesOf(grants)) {
    // Sort by row name, so that concurrent renewals cannot deadlock.
    const claims = batch.map(({ claim }) => claim).sort((a, b) => (a.row < b.row ? -1 : 1));
    try {
      const renewing = rows.send((statements, database) => statements.renew(database, claims));
      const { renewed, unknown } = await orUnavailable(rows.context, renewing);
      for (const grant of batch) {
        const { holder, ttl } = grant.claim;
        if (renewed.has(holder)) answers.set(grant, provableUntil(sentAt, ttl));
        else answers.set(grant, unknown.has(holder) ? undefined : null);
      }
    } catch (error) {
      failure ??= error as Error;
    }
  }
  if (answers.size === 0 && failure) throw failure; // reported as the `cause` if the lock is lost
  return grants.map((grant) => answers.get(grant));
}

/** Puts holders of the same row in different batches, since a statement changes each row once. */
function batchesOf(grants: readonly LeaseGrant[]): LeaseGrant[][] {
  const known = new Map<string, number>();
  const rounds: LeaseGrant[][] = [];
  for (const grant of grants) {
    const round = known.get(grant.claim.row) ?? 0;
    known.set(grant.claim.row, round + 1);
    (rounds[round] ??= []).push(grant);
  }
  return rounds.flatMap((round) =>
    Array.from({ length: Math.ceil(round.length / BATCH) }, (_, i) => round.slice(i * BATCH, (i + 1) * BATCH)),
  );
}
