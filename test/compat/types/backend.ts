// A third-party backend that implements the contract, and its tests with the conformance kit.
import type { Claim, Clock, Grant, LockBackend, Loss, Outcome, ReleaseAnswer } from 'nestlock';
import { LockConfigError, LockUnavailableError, memoryBackend, provableUntil, systemClock } from 'nestlock';
import { faultyBackend, lockBackendCases, type LockBackendCapability, type LockBackendHarness } from 'nestlock/testing';

export class OwnBackend implements LockBackend {
  readonly name = 'own';
  readonly clock: Clock = systemClock;
  readonly #store = memoryBackend();

  async acquire(claim: Claim): Promise<Grant | null> {
    if (claim.permits < 1) throw new LockConfigError('Expected a permit');
    return this.#store.acquire(claim);
  }

  async renew(grants: readonly Grant[]): Promise<readonly (number | null | undefined)[]> {
    return grants.map(() => provableUntil(this.clock.now(), 1_000));
  }

  async open(): Promise<string | void> {
    throw new LockUnavailableError('down', { cause: 1 });
  }

  async close() {}
}

export class OwnGrant implements Grant {
  fence = 1n;
  fences = 1;
  validUntil = 1;

  whenLost(listener: (loss: Loss) => void) {
    listener({ reason: 'stolen' });
  }

  async release(_outcome: Outcome): Promise<ReleaseAnswer> {
    return 'released';
  }
}

const can: LockBackendCapability[] = ['acquire', 'leases'];
export const cases = (harness: LockBackendHarness) =>
  lockBackendCases(can).map(({ name, needs, lacks, run }) => [name, needs, lacks, run(harness)]);
export const faulty = faultyBackend(new OwnBackend(), { acquire: { lose: 'request' } });
