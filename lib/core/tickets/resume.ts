import { randomUUID } from 'node:crypto';
import { type LockBackend, provableUntil } from '../backend';
import { OwnClaim } from '../claim';
import { LockLostError } from '../errors';
import { type EndAnswer, Hold } from '../holding/hold';
import type { Lease } from '../holding/lease';
import type { ResolvedOptions } from '../input/options';
import type { Detached } from '../input/ticket';
import type { Caller } from '../waiting/caller';
import type { KeyQueue } from '../waiting/key-queue';

/** Takes over a detached lock under a new holder id. @throws LockLostError if the lock has expired or was released */
export async function resumeLease(backend: LockBackend, queue: KeyQueue, { key, options }: Caller): Promise<Lease> {
  const { holderPrefix, fence } = options.detached!;
  const holder = holderPrefix + randomUUID().slice(holderPrefix.length);
  const ttl = storeTtlOf(options);
  const request = new OwnClaim(queue.storeKey, { ...options, ttl }, { holder, fence });
  const surplus = provableUntil(0, ttl) - provableUntil(0, options.ttl);
  const claim = new OwnClaim(queue.storeKey, options, { holder });
  const lease = await queue.adopt(key, claim, () => backend.resume!(request), surplus);
  if (!lease) throw new LockLostError(key, { reason: 'stolen' });
  return lease;
}

/** Returns the lock's ttl in the store, in ms. A resumed lock keeps the ticket's ttl if that is longer, to give a retry time to start. */
export function storeTtlOf({ ttl, detached }: ResolvedOptions): number {
  return Math.max(ttl, detached?.ttl ?? 0);
}

/**
 * Returns the fencing token for a further lock of a ticket, given the new `token` of the first lock. The tokens keep the distance that
 * they had in the ticket. Of two concurrent `resume` calls, the call that wins the first lock therefore wins all locks.
 */
export function tokenRelativeTo(token: bigint, first: Detached, { fence }: Detached): bigint | undefined {
  return fence === undefined || first.fence === undefined ? undefined : token + fence - first.fence;
}

/** The hold of a resumed lock. The ticket must stay valid for a retry until the holder releases the lock, and no longer. */
export class ResumedHold extends Hold {
  /** Leaves the lock for a retry, unless another lock of the ticket is lost. */
  override cancel(error: unknown): void {
    if (error instanceof LockLostError) super.cancel(error);
    else this.leaveInStore();
  }

  /** Passes the rest of `minHold` to an unrelated holder id in the store, so that the ticket can no longer resume the lock. */
  protected override async linger(ms: number): Promise<EndAnswer> {
    const { lease, context } = this;
    const { key, options, holder } = lease.claim;
    lease.holder = undefined;
    try {
      lease.owner.leave(lease);
      const claim = new OwnClaim(key, { ...options, ttl: Math.max(1, Math.ceil(ms)) }, { from: holder });
      return this.onAnswer((await context.backend.resume!(claim)) ? 'released' : 'lost');
    } catch (error) {
      context.events.releaseFailed(lease, error, this);
      return this.onAnswer('unknown');
    }
  }

  protected override scheduleRelease(): void {
    // After `maxHold`, the lock stays in the store for a retry.
  }
}
