import assert from 'node:assert/strict';
import type { ObservedClaim } from './observed-claim';
import type { CaseDefinition, CaseContext } from './case-context';

/**
 * @internal Cases for aborted lock requests, which must reject immediately and be removed from the store as
 * soon as possible.
 */
export const abortCases: readonly CaseDefinition[] = [
  {
    name: 'an already aborted signal never acquires, though the lock is free',
    needs: ['acquire'],
    async run(t) {
      const service = await t.service();
      const signal = AbortSignal.abort('too late');
      for (const call of ['acquire', 'tryAcquire'] as const) {
        const caught = service[call](t.key, { signal }).catch((error: unknown) => error);
        assert.equal(await t.settle(caught, call, 1), 'too late');
      }
    },
  },
  {
    name: 'a waiting claim that is aborted rejects promptly with the reason, and leaves the line',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!);
      await expectAborted(t, waiting, 'any reason');
      await t.expectRefused(c!);
      await t.release(grant);
      await t.release(t.claim(c!));
    },
  },
  // Aborted claims must not block the next waiter.
  {
    name: 'many aborted claims leave the lock to the next',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const grant = await t.acquire(a!);
      const many = Array.from({ length: Math.min(20, t.harness.maxHolds ?? 20) }, () => t.claim(b!));
      await t.expectQueued(many[0]!);

      for (const claim of many) claim.abort(new Error('cancelled'));
      for (const claim of many) await assert.rejects(t.settle(claim.result), /cancelled/);

      const next = await t.enqueue(c!);
      await t.release(grant, next);
    },
  },
  // If a claim is aborted while its request is in flight, the backend must release a grant that arrives later.
  {
    name: 'a claim aborted on its way is put back if it was granted',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      for (const wait of [true, false]) {
        for (let pauses = 0; pauses < 4; pauses++) {
          const claim = t.claim(a!, { wait });
          for (let i = 0; i < pauses; i++) await t.pause();
          await abortOrRelease(t, claim);
          await t.release(t.claim(b!));
        }
      }
    },
  },
  // If a waiter is aborted just as the lock is granted to it, the backend must either return the grant or release it.
  {
    name: 'an abort that races with the grant is put back',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      for (let pauses = 0; pauses < 6; pauses++) {
        const grant = await t.granted(t.claim(a!));
        const waiting = t.claim(b!);
        await t.until(() => waiting.contended > 0, 'contended() to be called');

        const release = grant.release({ ok: true });
        for (let i = 0; i < pauses; i++) await t.pause();
        await abortOrRelease(t, waiting);

        assert.equal(await t.settle(release), 'released');
        await t.release(t.claim(c!));
      }
    },
  },
  {
    name: 'an aborted claim that is first in the line passes the lock on',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      for (let pauses = 0; pauses < 4; pauses++) {
        const grant = await t.granted(t.claim(a!));
        const first = await t.enqueue(b!);
        const second = await t.enqueue(c!);

        const release = grant.release({ ok: true });
        for (let i = 0; i < pauses; i++) await t.pause();
        await abortOrRelease(t, first);

        assert.equal(await t.settle(release), 'released');
        await t.release(second);
      }
    },
  },
  // The signal aborts synchronously inside `contended()`, the callback with which the backend reports that the
  // claim has to wait.
  {
    name: 'a claim that is aborted while it is told that it waits neither waits nor holds',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const grant = await t.acquire(a!);

      const claim = t.claim(b!, {}, (contended) => contended.abort('aborted within contended()'));
      const caught = claim.result.catch((error: unknown) => error);
      assert.equal(await t.settle(caught, `${claim}, aborted,`), 'aborted within contended()');

      await t.expectRefused(c!);
      const next = await t.enqueue(b!);
      await t.release(grant, next);
      await t.release(t.claim(c!));
    },
  },
  {
    name: 'an abort after the grant changes nothing',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!);
      const grant = await t.granted(claim);
      claim.abort(new Error('too late'));
      await t.harness.advance(t.ttl / 10);
      await t.expectRefused(b!);
      await t.release(grant);
    },
  },
  {
    name: 'the signal of a caller who waits ends the call with its reason',
    needs: ['acquire'],
    async run(t) {
      const holder = await t.connect();
      const service = await t.service();
      const grant = await t.acquire(holder);

      const controller = new AbortController();
      const call = service.acquire(t.key, { signal: controller.signal });
      const caught = call.catch((error: unknown) => error);
      await t.harness.advance(t.ttl / 10);

      controller.abort('the client has gone');
      assert.equal(await t.settle(caught, 'the aborted call', 1), 'the client has gone');
      await t.release(grant);
    },
  },
];

/** Aborts a pending claim, and expects it to reject with that reason, without waiting for the store. */
async function expectAborted(t: CaseContext, claim: ObservedClaim, reason: unknown): Promise<void> {
  claim.abort(reason);
  const result = claim.result.then(
    (grant) => assert.fail(`expected ${claim} to reject, got ${grant === null ? 'null' : 'a grant'}`),
    (error: unknown) => error,
  );
  assert.equal(await t.settle(result, `${claim}, aborted,`, 1), reason);
}

/** Aborts a claim. If the store granted the claim before the abort took effect, releases the lock. */
async function abortOrRelease(t: CaseContext, claim: ObservedClaim): Promise<void> {
  const reason = new Error('cancelled');
  claim.abort(reason);
  const result = claim.result.catch((error: unknown) => error);
  const outcome = await t.settle(result, `${claim}, aborted,`, 1);
  if (outcome === reason || outcome === null) return;
  await t.release(claim);
}
