import { setTimeout as sleep } from 'node:timers/promises';
import { LockConfigError, provableUntil, systemClock } from 'nestlock/core';
import type { Claim, Grant, LockBackend, ReleaseAnswer } from 'nestlock/core';
import type { LockStore } from './lock-store.js';

const POLL_INTERVAL = 50; // ms

interface PollingGrant extends Grant {
  readonly claim: Claim;
}

export class PollingBackend implements LockBackend {
  readonly name = 'polling';
  private readonly polls = new Set<Promise<void>>();

  constructor(private readonly store: LockStore) {}

  async acquire(claim: Claim): Promise<Grant | null> {
    if (claim.mode === 'shared') throw new LockConfigError('The polling backend supports only exclusive locks.');

    return new Promise((resolve, reject) => {
      // An abort must not wait for a pending request.
      const onAbort = () => reject(claim.signal.reason);
      claim.signal.addEventListener('abort', onAbort);

      const polling = this.poll(claim, resolve).catch(reject);
      this.polls.add(polling);
      void polling.then(() => {
        this.polls.delete(polling);
        claim.signal.removeEventListener('abort', onAbort);
      });
    });
  }

  async renew(grants: readonly PollingGrant[]): Promise<(number | null)[]> {
    const renewals = grants.map(async ({ claim }) => {
      const sentAt = systemClock.now();
      const isHeld = await this.store.renew(claim);
      return isHeld ? provableUntil(sentAt, claim.ttl) : null;
    });
    return Promise.all(renewals);
  }

  async close(): Promise<void> {
    await Promise.all(this.polls); // an aborted claim may still have to release its lock
    this.store.close();
  }

  private async poll(claim: Claim, resolve: (grant: Grant | null) => void): Promise<void> {
    for (;;) {
      const sentAt = systemClock.now();
      const fence = await this.store.acquire(claim);

      if (claim.signal.aborted) {
        if (fence !== null) await this.store.release(claim); // no caller will receive this lock
        return;
      }
      if (fence !== null) return resolve(this.grant(claim, fence, provableUntil(sentAt, claim.ttl)));
      if (!claim.wait) return resolve(null);

      claim.contended();
      await sleep(POLL_INTERVAL, undefined, { signal: claim.signal });
    }
  }

  private grant(claim: Claim, fence: bigint, validUntil: number): PollingGrant {
    let answer: Promise<ReleaseAnswer> | undefined;
    const release = () => {
      answer ??= this.store.release(claim).then((wasHeld) => (wasHeld ? 'released' : 'lost'));
      return answer;
    };
    return { claim, fence, fences: 1, validUntil, release };
  }
}
