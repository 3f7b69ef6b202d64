import assert from 'node:assert/strict';
import { provableUntil } from '../../core/backend';
import type { CaseContext, CaseDefinition } from './case-context';
import type { ObservedClaim } from './observed-claim';

/** The session timeout of a store with sessions, in multiples of the harness's TTL. */
const SESSION_TTLS = 3;

/**
 * @internal Cases for late replies. The store starts a TTL before it replies, so a deadline that counts from the reply
 * is later than the expiry in the store, and the lock can have two holders.
 */
export const slowReplyCases: readonly CaseDefinition[] = [
  {
    name: 'a deadline counts from the request, not from its reply',
    needs: ['acquire', 'leases'],
    harnessMethod: 'connectSlow',
    // With `longTtl`, a slightly greater margin for clock drift would exceed the delay, and hide the fault.
    run: (t) => expectDeadlinesFromRequests(t, 3 * t.renewedTtl),
  },
  {
    name: 'the deadline of a session counts from the request, not from its reply',
    needs: ['acquire'],
    lacks: 'leases',
    harnessMethod: 'connectSlow',
    run: (t) => expectDeadlinesFromRequests(t, SESSION_TTLS * t.ttl),
  },
];

/**
 * Checks the deadlines of a grant, of its renewal, and of a grant after a wait.
 *
 * @param lifetime - how long the store keeps a lock after a request, in ms
 */
async function expectDeadlinesFromRequests(t: CaseContext, lifetime: number): Promise<void> {
  const delay = t.ttl / 10;
  const minDelay = delay / 2; // allows for imprecise timers
  const slow = await t.open(await t.harness.connectSlow!(delay));

  const replyTimeOf = (claim: ObservedClaim): Promise<number> => t.background(claim.result.then(() => t.now(slow)));
  const expectFromRequest = (what: string, validUntil: number, repliedAt: number): void => {
    const latest = provableUntil(repliedAt - minDelay, lifetime);
    assert.ok(
      validUntil <= latest,
      `expected the deadline of ${what} to count from its request, and to be ${latest} at most, got ${validUntil}. ` +
        `This case assumes a ttl or session timeout of ${lifetime} ms. ` +
        'Read the clock before you send the request, and pass that time to provableUntil()',
    );
  };

  const sentAt = t.now(slow);
  const claim = t.claim(slow, { ttl: lifetime, wait: false });
  const repliedAt = await t.settle(replyTimeOf(claim), String(claim));
  const roundTrip = repliedAt - sentAt;
  assert.ok(roundTrip >= minDelay, `expected connectSlow() to delay replies by ${delay} ms, got ${roundTrip} ms`);

  const grant = await t.granted(claim);
  expectFromRequest('a grant', grant.validUntil, repliedAt);

  const [renewed] = await t.renew(slow, [grant]);
  assert.ok(typeof renewed === 'number', `expected the lock to be renewed, got ${renewed}`);
  expectFromRequest('a renewal', renewed, t.now(slow));
  await t.release(grant);

  const rival = await t.acquire(await t.connect());
  const waiting = await t.enqueue(slow, { ttl: lifetime });
  const waitEndedAt = replyTimeOf(waiting);
  await t.release(rival);

  const next = await t.granted(waiting);
  expectFromRequest('a grant after a wait', next.validUntil, await waitEndedAt);
  await t.release(next);
}
