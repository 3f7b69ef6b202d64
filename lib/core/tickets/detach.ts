// Detaches locks in two phases, so that either all locks are detached or none. First, the renewal of each lock
// stops, and its ttl is set in the store. Then every `Hold` ends without a release. If a request fails, renewal
// restarts for all locks.
import { type Grant, holderPrefixOf, provableUntil } from '../backend';
import { OwnClaim } from '../claim';
import type { Hold } from '../holding/hold';
import { type Detached, ticketFor } from '../input/ticket';
import { epochMicros } from '../runtime/clock';
import { storeTtlOf } from './resume';

/**
 * Leaves the locks in the store for `ttl` ms, and resolves with their ticket: the string that
 * `LockService.resume` accepts.
 *
 * @throws LockLostError if a lock was lost or released
 * @throws LockUnavailableError if the store is unavailable. The caller holds the locks until they expire
 */
export async function detach(holds: readonly Hold[], ttl: number): Promise<string> {
  const detached: Detached[] = [];
  try {
    for (const hold of holds) {
      detached.push(await prepare(hold, ttl));
    }
    const ended = holds.find((hold) => hold.hasEnded);
    if (ended) throw ended.lostError();
  } catch (error) {
    for (const hold of holds) {
      if (!hold.hasEnded && hold.lease.isDetaching) rollBack(hold);
    }
    throw error;
  }

  for (const hold of holds) hold.leaveInStore();
  return ticketFor(detached);
}

/**
 * Stops renewing the lock, and sets its ttl in the store to `ms` or to the rest of its `minHold`, whichever is longer.
 */
async function prepare(hold: Hold, ms: number): Promise<Detached> {
  const { key, lease, context } = hold;
  // In a custom store, a renewal that arrived after `setTtl` could overwrite the new ttl.
  if (hold.held) await lease.renewal;
  if (hold.held && lease.rollback) await lease.rollback;
  hold.assertHeld();

  const minHoldLeft = Math.max(0, hold.minHoldLeft);
  const ttl = Math.max(ms, minHoldLeft);
  lease.isDetaching = true;
  // The request may shorten the lease, and may arrive long after it has timed out.
  // From now on, rely only on the shorter ttl.
  const shortenedBy = provableUntil(0, storeTtlOf(lease.claim.options)) - provableUntil(0, ttl);
  lease.surplus = Math.max(lease.surplus, shortenedBy);
  context.keeper.suspend(lease, provableUntil(context.clock.now(), ttl));

  const grant = await setTtl(hold, ttl);
  if (!grant) lease.lose({ reason: 'stolen' });
  if (!grant || hold.hasEnded) throw hold.lostError();

  const heldUntil = minHoldLeft === 0 ? undefined : Math.ceil(epochMicros() / 1_000 + minHoldLeft);
  return { key, holderPrefix: holderPrefixOf(lease.claim.holder), fence: grant.fence, ttl, heldUntil };
}

/** Undoes `prepare`: restarts the renewal, and restores the lock's ttl in the store. */
function rollBack(hold: Hold): void {
  const { lease, context } = hold;
  const now = context.clock.now();
  lease.isDetaching = false;
  if (lease.hasEnded) return;
  if (!lease.expire(now)) return;

  context.keeper.add(lease, now, 0);
  // A renewal never shortens a lock, so restore the ttl explicitly.
  lease.rollback = setTtl(hold, storeTtlOf(lease.claim.options)).catch(() => undefined);
}

/**
 * Sets the lock's ttl in the store, for the same holder.
 * Resolves with `null` if the lock has expired or has a newer fencing token.
 */
function setTtl({ lease, context }: Hold, ttl: number): Promise<Grant | null> {
  const { claim, grant } = lease;
  const fence = grant.fence + BigInt(grant.fences) - 1n;
  const details = { holder: claim.holder, fence, isRepeated: true };
  return context.backend.resume!(new OwnClaim(claim.key, { ...claim.options, ttl }, details));
}
