import { randomUUID } from 'node:crypto';
import { type LockBackend, provableUntil } from '../backend';
import { OwnClaim } from '../claim';
import { LockLostError } from '../errors';
import { type EndAnswer, Hold } from '../holding/hold';
import type { Lease } from '../holding/lease';
import type { ResolvedOptions } from '../input/options';
import type { Detached } from '../input/ticket';
import type { LockEngine } from '../lock-engine';
import type { Caller } from '../waiting/caller';
import type { KeyQueue } from '../waiting/key-queue';

/**
 * Takes over the locks that `LockService.detach()` left in the store, all or none.
 *
 * @throws the errors of `LockEngine.holdAll`
 */
export function resume(engine: LockEngine, locks: readonly Detached[], options: ResolvedOptions) {
  const byKey = new Map(locks.map((each) => [each.key, each]));
  const optionsOf = (key: string, first?: Hold): ResolvedOptions => {
    const lock = byKey.get(key)!;
    const fence = first && tokenRelativeTo(first.fencingToken, locks[0]!, lock);
    return { ...options, detached: { ...lock, fence } };
  };

  const terms = { options, since: engine.clock.now() };
  return engine.holdAll([...byKey.keys()], terms, optionsOf, {
    request: (queue, caller) => resumeLease(engine.holdContext.backend, queue, caller),
    // Keeps the lock in the store, so that another process can resume it.
    giveBack: (queue, lease) => queue.leave(lease),
    Hold: ResumedHold,
  });
}

/** Takes over a detached lock under a new holder id. @throws LockLostError if the lock has expired or was released */
async function resumeLease(backend: LockBackend, queue: KeyQueue, { key, options }: Caller): Promise<Lease> {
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

/**
 * Returns the lock's ttl in the store, in ms: at least the ttl passed to `detach()`, so that a retried job has time to
 * resume the lock.
 */
export function storeTtlOf({ ttl, detached }: ResolvedOptions): number {
  return Math.max(ttl, detached?.ttl ?? 0);
}

/**
 * Returns the fencing token for another lock of a multi-key `resume`, given the new `token` of the first lock. Both
 * tokens grow by the same amount since `detach`. If two `resume` calls race, the call with the greater token for the
 * first lock therefore wins all locks.
 */
function tokenRelativeTo(token: bigint, first: Detached, { fence }: Detached): bigint | undefined {
  if (fence === undefined || first.fence === undefined) return undefined;
  return token + fence - first.fence;
}

/**
 * The `Hold` of a resumed lock. Its overrides let a retried job resume the lock until the holder releases it, but
 * not afterwards.
 */
class ResumedHold extends Hold {
  /**
   * Leaves the lock in the store for the next `resume`.
   * If another lock of the ticket was lost, releases it after its `minHold`.
   */
  override cancel(error: unknown): void {
    if (error instanceof LockLostError) void this.end({ error });
    else this.leaveInStore();
  }

  /**
   * Keeps the lock for the remaining `ms` of `minHold`, under a new holder id so that `resume` can no
   * longer take it over.
   */
  protected override linger(ms: number): Promise<EndAnswer> {
    return this.leaveFor(ms);
  }

  protected override scheduleRelease(): void {
    // Does not release the lock after `maxHold`, so that a retried job can still resume it.
  }
}
