import assert from 'node:assert/strict';
import { LockConfigError } from '../../core/errors';
import type { CaseDefinition } from './case-context';

/** @internal Cases for semaphores, which limit the number of shared holders. */
export const permitCases: readonly CaseDefinition[] = [
  {
    name: 'as many holders as there are permits, and the next when one leaves',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const holders = [];
      for (const backend of [a!, b!, a!]) holders.push(await t.acquire(backend, { permits: 3 }));
      await t.expectRefused(b!, { permits: 3 });

      const waiting = await t.enqueue(a!, { permits: 3 });
      await t.release(holders[1]!);
      const fourth = await t.granted(waiting);
      await t.expectRefused(b!, { permits: 3 });
      await t.release(holders[0]!, holders[2]!, fourth);
    },
  },
  // The effective limit is the lowest `permits` value among the current holders and the new claim.
  {
    name: 'the smallest permits among holders and claim counts',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const strict = await t.acquire(a!, { permits: 2 });
      const lax = await t.acquire(b!, { permits: 5 });
      await t.expectRefused(a!, { permits: 5 });
      await t.expectRefused(a!, { mode: 'shared' });

      await t.release(strict);
      const unlimited = await t.acquire(a!, { mode: 'shared' });
      await t.expectRefused(b!, { permits: 2 });
      const third = await t.acquire(b!, { permits: 5 });
      await t.release(unlimited, third, lax);
    },
  },
  {
    name: 'a single permit is one holder',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const first = await t.acquire(a!, { permits: 1 });
      await t.expectRefused(b!, { permits: 1 });
      await t.expectRefused(b!, { mode: 'shared' });
      const waiting = await t.enqueue(b!, { permits: 1 });
      await t.release(first, waiting);
    },
  },
  {
    name: 'an exclusive claim waits for all permits to come back',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const holders = [await t.acquire(a!, { permits: 3 }), await t.acquire(a!, { permits: 3 })];
      const writer = await t.enqueue(b!);

      await t.release(holders[0]!);
      await t.expectPending(writer);

      await t.release(holders[1]!);
      const grant = await t.granted(writer);
      await t.expectRefused(a!, { permits: 3 });
      await t.release(grant);
    },
  },
  // A repeated claim with the same holder id must not take a second permit.
  {
    name: 'a holder that asks again uses one permit',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!, { permits: 2, wait: false });
      await t.granted(claim);
      const again = await t.acquire(a!, { permits: 2, holder: claim.holder });

      // `b` may have to wait: a store may record the repeated claim separately, and remove the original record
      // shortly afterwards.
      const other = await t.granted(t.claim(b!, { permits: 2 }));
      await t.expectRefused(b!, { permits: 2 });

      await t.release(again);
      await t.release(await t.acquire(b!, { permits: 2 }), other);
    },
  },
  {
    name: 'a repeated claim of a holder does not wait behind an exclusive one',
    needs: ['acquire', 'shared', 'permits', 'reacquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!, { permits: 2, wait: false });
      await t.granted(claim);
      const writer = await t.enqueue(b!);
      const again = await t.acquire(a!, { permits: 2, holder: claim.holder });
      await t.expectPending(writer);
      await t.release(again, writer);
    },
  },
  {
    name: 'permits of holders that died come back',
    needs: ['acquire', 'shared', 'permits', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      await t.acquire(a!, { permits: 2, ttl: t.ttl });
      await t.acquire(a!, { permits: 2, ttl: t.ttl });

      const third = await t.granted(t.claim(b!, { permits: 2 }));
      const fourth = await t.granted(t.claim(b!, { permits: 2 }));
      await t.expectRefused(a!, { permits: 2 });
      await t.release(third, fourth);
    },
  },
  {
    name: 'never more callers inside than there are permits, over several processes',
    needs: ['acquire', 'shared', 'permits'],
    async run(t) {
      const services = await t.services(3);
      let inside = 0;
      const body = async (): Promise<void> => {
        inside++;
        assert.ok(inside <= 3, `expected at most 3 sections at once, got ${inside}`);
        for (let n = 0; n < 3; n++) await t.pause();
        inside--;
      };

      const calls = services.flatMap((service) =>
        Array.from({ length: 8 }, () => service.run(t.key, body, { permits: 3 })),
      );
      await t.settleAll(calls, 'all callers');
    },
  },
  // A backend without semaphores must reject a claim with `permits` without contacting the store.
  {
    name: 'a claim with permits is refused with LockConfigError before anything is asked',
    lacks: 'permits',
    async run(t) {
      for (const backend of [await t.connect(), await t.open(await t.harness.unreachable())]) {
        for (const wait of [true, false]) {
          const claim = t.claim(backend, { permits: 2, wait });
          await t.rejects(claim.result, LockConfigError, String(claim));
        }
      }
    },
  },
];
