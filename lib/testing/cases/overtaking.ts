import assert from 'node:assert/strict';
import type { LockBackend } from '../../core/backend';
import type { CaseContext } from './case-context';
import type { ObservedClaim } from './observed-claim';

const MAX_ATTEMPTS = 3;

/**
 * @internal Runs a scenario that resolves with `false` if a shared claim has overtaken a waiting exclusive claim.
 * A store may drop a waiter during a stall, so such a run is repeated if it took longer than the TTL. One of three
 * runs must keep the order. An error of the scenario, such as a second holder, fails the case at once.
 *
 * @param backend - the backend whose clock measures the runs
 */
export async function expectNoOvertaking(
  t: CaseContext,
  backend: LockBackend,
  scenario: () => Promise<boolean>,
): Promise<void> {
  for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt++) {
    const since = t.now(backend);
    if (await scenario()) return;

    const mayHaveStalled = t.now(backend) - since > t.ttl;
    if (!mayHaveStalled) break;
  }
  assert.fail('expected a waiting exclusive claim to hold back a later shared claim');
}

/**
 * @internal Sends shared claims one after the other, and returns the first claim that is not refused.
 *
 * @param waiting - the backend of the last claim, which waits
 * @param notWaiting - the backends of the earlier claims, which do not wait
 */
export async function sendReaders(
  t: CaseContext,
  waiting: LockBackend,
  notWaiting: readonly LockBackend[] = [],
): Promise<ObservedClaim> {
  for (const backend of notWaiting) {
    const claim = t.claim(backend, { mode: 'shared', wait: false });
    const grant = await t.settle(claim.result, 'a claim that does not wait');
    if (grant !== null) return claim;
  }

  const claim = t.claim(waiting, { mode: 'shared' });
  await t.until(() => claim.contended > 0 || claim.isSettled, `contended() to be called for ${claim}`);
  await t.harness.advance(t.ttl / 10);
  return claim;
}
