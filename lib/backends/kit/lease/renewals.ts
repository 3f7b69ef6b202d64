import { type LockBackend, provableUntil } from '../../../core/backend';
import { orUnavailable } from '../requests';
import type { LeaseGrant } from './grant';
import type { LeaseRows } from './rows';
import type { SharedHolders } from './shared-holders';
import type { Renewal } from './statements';

/** How many rows are renewed at once. */
const BATCH = 100;
/** A row with more holders than this is renewed by a statement of its own. Fewer holders go into one batch each. */
const MAX_ROUNDS = 4;

export async function renew(
  rows: LeaseRows,
  shared: SharedHolders,
  grants: readonly LeaseGrant[],
): ReturnType<LockBackend['renew']> {
  const { context } = rows;
  const sentAt = context.clock.now();
  const answers = new Map<LeaseGrant, number | null | undefined>();
  let failure: Error | undefined;

  const record = async (batch: readonly LeaseGrant[], renewing: Promise<Renewal>, ms?: number): Promise<void> => {
    try {
      const { renewed, awaited, unknown } = await orUnavailable(context, renewing, ms);
      for (const grant of batch) {
        const { holder, ttl } = grant.claim;
        grant.hasWaiters = awaited?.has(holder);
        if (renewed.has(holder)) answers.set(grant, provableUntil(sentAt, ttl));
        else answers.set(grant, unknown.has(holder) ? undefined : null);
      }
    } catch (error) {
      failure ??= error as Error;
    }
  };

  // This statement waits for a locked row. The timeout keeps a stuck row from delaying the answers for other rows
  // beyond their deadlines.
  const patience = grants.reduce((ms, { claim }) => Math.min(ms, claim.ttl / 4), context.commandTimeout);
  const renewRow = (holders: readonly LeaseGrant[]): Promise<void> => {
    const { row, ttl } = holders[0]!.claim;
    const ids = holders.map(({ claim }) => claim.holder);
    const renewing = shared.amend(row, ids, ttl).then((renewed) => ({ renewed, unknown: new Set<string>() }));
    return record(holders, renewing, patience);
  };

  const groups = byRowAndTtl(grants);
  const crowded = groups.filter(({ length }) => length > MAX_ROUNDS).map(renewRow);
  const batched = groups.filter(({ length }) => length <= MAX_ROUNDS).flat();
  for (const batch of batchesOf(batched)) {
    // Sort by row name, so that concurrent renewals cannot deadlock.
    const claims = batch.map(({ claim }) => claim).sort((a, b) => (a.row < b.row ? -1 : 1));
    const renewing = rows.send((statements, database) => statements.renew(database, claims));
    await record(batch, renewing);
  }

  // A batch skips locked rows, and the row of a busy shared lock may be locked all the time.
  const wasSkipped = (grant: LeaseGrant): boolean => answers.has(grant) && answers.get(grant) === undefined;
  const skipped = batched.filter((grant) => grant.claim.mode === 'shared' && wasSkipped(grant));
  await Promise.all([...crowded, ...byRowAndTtl(skipped).map(renewRow)]);

  if (answers.size === 0 && failure) throw failure; // reported as the `cause` if the lock is lost
  return grants.map((grant) => answers.get(grant));
}

function byRowAndTtl(grants: readonly LeaseGrant[]): LeaseGrant[][] {
  const groups = Map.groupBy(grants, ({ claim }) => `${claim.ttl} ${claim.row}`);
  return [...groups.values()];
}

/** Puts holders of the same row in different batches, since a statement changes each row once. */
function batchesOf(grants: readonly LeaseGrant[]): LeaseGrant[][] {
  const known = new Map<string, number>();
  const rounds: LeaseGrant[][] = [];
  for (const grant of grants) {
    const round = known.get(grant.claim.row) ?? 0;
    known.set(grant.claim.row, round + 1);
    rounds[round] ??= [];
    rounds[round].push(grant);
  }

  const batches: LeaseGrant[][] = [];
  for (const round of rounds) {
    for (let start = 0; start < round.length; start += BATCH) batches.push(round.slice(start, start + BATCH));
  }
  return batches;
}
