import assert from 'node:assert/strict';
import { LockUnavailableError } from '../../core/errors';
import type { Lock } from '../../core/lock';
import type { LockService } from '../../core/lock-service';
import type { CaseContext, CaseDefinition } from './case-context';

const MAX_LATE_GRANTS = 10;

/** @internal Cases for holders that crashed, or have not yet noticed that their lock has expired. */
export const expiryCases: readonly CaseDefinition[] = [
  {
    name: 'a lock that is not renewed goes to the next when its time is up, not earlier',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const since = t.now(a!);
      const lapsed = await t.acquire(a!, { ttl: t.ttl });
      const next = await t.granted(t.claim(b!));

      const now = t.now(a!);
      assert.ok(now - since > t.ttl * 0.95, `expected the lock to be held for ${t.ttl} ms, got ${now - since}`);
      assert.ok(
        now >= lapsed.validUntil,
        `expected no grant before ${lapsed.validUntil}, but another claim was granted at ${now}`,
      );
      await t.release(next);
    },
  },
  {
    name: 'a claim that does not wait gets a lock whose time is up',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const lapsed = await t.acquire(a!, { ttl: t.ttl });
      await t.harness.advance(t.ttl * 1.1);
      await t.release(await t.acquire(b!));
      await t.expectLost(a!, lapsed);
    },
  },
  {
    name: 'a holder that asks again with a shorter ttl is granted the lock for that time only',
    needs: ['acquire', 'leases', 'reacquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!, { wait: false });
      await t.granted(claim);
      const waiting = await t.enqueue(b!);

      const since = t.now(b!);
      await t.acquire(a!, { holder: claim.holder, ttl: t.ttl });
      const next = await t.granted(waiting);

      const held = t.now(b!) - since;
      assert.ok(held > t.ttl * 0.95, `expected the lock to be held for ${t.ttl} ms, got ${held}`);
      await t.release(next);
    },
  },
  // After an expiry, the old holder's renewal and release must report the loss, and must not affect the new holder.
  {
    name: 'the new holder can release, the old one is told that it lost and frees nothing',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const old = await t.acquire(a!, { ttl: t.ttl });
      const current = await t.granted(t.claim(b!));

      for (let i = 0; i < 2; i++) {
        await t.expectLost(a!, old);
        await t.expectRefused(c!);
      }

      await t.release(current);
      await t.release(await t.acquire(c!));
    },
  },
  // A holder whose lock has expired must not affect the new holder, even if the two holders use the same
  // backend object.
  {
    name: 'the same within one process',
    needs: ['acquire', 'leases'],
    async run(t) {
      const backend = await t.connect();
      const old = await t.acquire(backend, { ttl: t.ttl });
      const current = await t.granted(t.claim(backend));
      await t.expectLost(backend, old, { error: new Error('the section failed') });
      await t.expectRefused(backend);
      await t.release(current);
    },
  },
  // Renewing an expired lock that nobody took may succeed or return null, but the result must match the
  // state of the store.
  {
    name: 'what a late renewal says of a lock that nobody has taken meanwhile is true',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      await t.renewing(async (ttl) => {
        const late = await t.acquire(a!, { ttl });
        await t.harness.advance(ttl * 1.1);
        const [answer] = await t.renew(a!, [late]);
        if (answer === null) return t.release(await t.acquire(b!)).then(() => true);

        assert.equal(typeof answer, 'number');
        const other = await t.expectRefusedUntil(answer!, a!, b!);
        await t.release(other ?? late);
        return !other;
      });
    },
  },
  // If a waiter is granted the lock and never renews it, the next waiter gets the lock after the TTL.
  {
    name: 'a waiting claim passes on to the next when the one that was served dies',
    needs: ['acquire', 'leases', 'fifo'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const grant = await t.acquire(a!);
      const dying = await t.enqueue(b!, { ttl: t.ttl });
      const last = await t.enqueue(c!);
      await t.release(grant);
      await t.granted(dying);
      await t.release(last);
    },
  },
  {
    name: 'when a holder dies the lock goes to the next',
    needs: ['acquire'],
    async run(t) {
      const { backend, cut } = await t.harness.connectCuttable();
      const next = await t.connect();
      await t.acquire(await t.open(backend), { ttl: t.ttl });
      const waiting = t.claim(next); // not `enqueue()`, which fails if the lock has already expired on a slow machine
      await t.harness.advance(t.ttl / 10);
      await cut();
      await t.release(waiting);
    },
  },
  // A crashed waiter must not block the waiters behind it.
  {
    name: 'when one who waits dies the others go on',
    needs: ['acquire'],
    async run(t) {
      const { backend, cut } = await t.harness.connectCuttable();
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      await t.open(backend);
      const dying = await t.enqueue(backend, { ttl: t.ttl });
      const waiting = await t.enqueue(b!);

      await cut();
      await t.harness.advance(t.ttl / 10);
      await t.release(grant);
      await t.release(waiting);
      dying.abort(new Error('dead'));
    },
  },
  {
    name: 'a holder that is cut off knows of its loss before another gets the lock',
    needs: ['acquire'],
    async run(t) {
      const { backend, cut } = await t.harness.connectCuttable();
      const cutOff = await t.service({ backend: await t.open(backend), ttl: t.ttl });
      const other = await t.service();
      const lock = await acquireInTime(t, cutOff);
      const { signal } = lock;

      await cut();
      let wasLost: boolean | undefined;
      const taken = other.acquire(t.key).then((theirs) => {
        wasLost = !lock.held;
        return theirs.release();
      });
      await t.settle(taken, 'the other process');

      assert.equal(wasLost, true, 'expected the old holder to have lost the lock when the new one acquired it');
      assert.ok(signal.aborted, 'expected the signal to have aborted');
      await t.settle(lock.release(), 'the release of a lost lock');
    },
  },
  // If a backend ties locks to a session instead of a lease, a lock outlives its TTL.
  // A renewal only confirms that the session is alive.
  {
    name: 'a lock of a session lasts as long as the session does',
    needs: ['acquire'],
    lacks: 'leases',
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!, { ttl: t.renewedTtl });
      const waiting = await t.enqueue(b!);

      for (let i = 0; i < 8; i++) {
        await t.harness.advance(t.renewedTtl / 4);
        const [answer] = await t.renew(a!, [grant]);
        assert.equal(typeof answer, 'number', `expected the renewal to confirm the session, got ${answer}`);
      }

      await t.expectPending(waiting);
      await t.release(grant, waiting);
    },
  },
];

/**
 * Acquires the lock. Retries if the grant expired before the reply arrived, which can happen with a short TTL on
 * a busy machine.
 */
async function acquireInTime(t: CaseContext, locks: LockService): Promise<Lock> {
  for (let attempt = 1; attempt <= MAX_LATE_GRANTS; attempt++) {
    try {
      return await t.settle(locks.acquire(t.key));
    } catch (error) {
      if (!(error instanceof LockUnavailableError && /was granted, but/.test(error.message))) throw error;
    }
  }
  return assert.fail(`expected one of ${MAX_LATE_GRANTS} grants to arrive before its deadline`);
}
