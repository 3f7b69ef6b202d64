import assert from 'node:assert/strict';
import type { Grant } from '../../core/backend';
import type { CaseDefinition } from './case-context';

/** @internal Cases for fencing tokens, which must strictly increase from one exclusive holder to the next. */
export const tokenCases: readonly CaseDefinition[] = [
  // Fencing tokens must also increase across restarts, so each round uses newly opened backends.
  {
    name: 'tokens increase from holder to holder, process to process and start to start',
    needs: ['acquire'],
    async run(t) {
      const grants: Grant[] = [];
      for (let i = 0; i < 3; i++) {
        for (const backend of await t.connectAll(2)) {
          grants.push(await t.acquire(backend));
          await t.release(grants.at(-1)!);
        }
      }
      assertIncreasing(grants);
    },
  },
  // Fencing tokens increase from one queued waiter to the next.
  {
    name: 'tokens increase along the line',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const first = await t.acquire(a!, { fences: 5 });
      const second = await t.enqueue(b!, { fences: 5 });
      const third = await t.enqueue(c!);

      await t.release(first);
      const next = await t.firstSettled([second, third]);
      const last = next === second ? third : second;
      await t.release(next, last);

      assertIncreasing([first, await t.granted(next), await t.granted(last)]);
    },
  },
  {
    name: 'tokens increase over a holder whose time ran out',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const lapsed = await t.acquire(a!, { ttl: t.ttl, fences: 5 });
      const next = await t.granted(t.claim(b!));
      await t.release(next);
      const last = await t.acquire(a!);
      await t.release(last);
      assertIncreasing([lapsed, next, last]);
    },
  },
  {
    name: 'tokens increase over abandoned claims',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grants: Grant[] = [];

      for (let i = 0; i < 4; i++) {
        const claim = t.claim(a!, { fences: 3 });
        for (let pauses = 0; pauses < i; pauses++) await t.pause();
        const reason = new Error('cancelled');
        claim.abort(reason);
        const expectReason = (error: unknown): void => {
          assert.equal(error, reason, `expected an aborted claim to reject with signal.reason, got ${String(error)}`);
        };
        const abandoned = await t.settle(claim.result.catch(expectReason));
        if (abandoned) {
          grants.push(abandoned);
          await t.release(abandoned);
        }

        grants.push(await t.granted(t.claim(b!)));
        await t.release(grants.at(-1)!);
      }

      assertIncreasing(grants);
    },
  },
  {
    name: 'a block of tokens belongs to its grant alone',
    needs: ['acquire', 'handoff'],
    async run(t) {
      const backends = await t.connectAll(2);
      const grants: Grant[] = [];

      for (const fences of [5, 1, 33, 2, 1]) {
        const grant = await t.acquire(backends[grants.length % 2]!, { fences });
        assert.ok(grant.fences >= 1 && grant.fences <= fences, `expected 1 to ${fences} tokens, got ${grant.fences}`);
        assert.ok(fences === 1 || grant.fences > 1, `expected a block of tokens, got ${grant.fences}`);
        grants.push(grant);
        await t.release(grant);
      }

      assertIncreasing(grants);
    },
  },
  {
    name: 'without hand-off a grant has one token, however many are asked for',
    needs: ['acquire'],
    lacks: 'handoff',
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const first = await t.acquire(a!, { fences: 5 });
      assert.equal(first.fences, 1);
      await t.release(first);

      const second = await t.acquire(b!, { fences: 5 });
      assert.equal(second.fences, 1);
      await t.release(second);

      assertIncreasing([first, second]);
    },
  },
  // If a holder acquires its lock a second time, the next holder's fencing token must exceed all tokens of
  // those two grants.
  {
    name: 'a holder that asks again gets tokens that nobody else gets',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!, { wait: false, fences: 5 });
      const first = await t.granted(claim);
      const again = await t.acquire(a!, { holder: claim.holder, fences: 8 });
      await t.release(again);

      const next = await t.acquire(b!);
      await t.release(next);

      assertIncreasing([first, next]);
      assertIncreasing([again, next]);
    },
  },
  {
    name: 'tokens increase over local hand-offs and processes that take turns',
    needs: ['acquire'],
    async run(t) {
      const services = await t.services(3, { maxLocalHandoffs: 4 });
      const tokens: bigint[] = [];
      const calls = services.flatMap((service) =>
        Array.from({ length: 12 }, () =>
          service.run(t.key, (lock) => {
            tokens.push(lock.fencingToken);
          }),
        ),
      );
      await t.settleAll(calls, 'all callers');

      assert.equal(tokens.length, calls.length);
      for (let i = 1; i < tokens.length; i++) {
        const last = tokens[i - 1]!;
        const token = tokens[i]!;
        assert.ok(token > last, `expected a token greater than ${last}, got ${token}`);
      }
    },
  },
  {
    name: 'tokens of shared holders lie between those of the exclusive ones before and after',
    needs: ['acquire', 'shared'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const before = await t.acquire(a!, { fences: 3 });
      await t.release(before);

      const readers = [await t.acquire(a!, { mode: 'shared' }), await t.acquire(b!, { mode: 'shared' })];
      await t.release(...readers);

      const after = await t.acquire(b!);
      await t.release(after);

      for (const reader of readers) assertIncreasing([before, reader, after]);
    },
  },
];

function assertIncreasing(grants: readonly Grant[]): void {
  for (let i = 1; i < grants.length; i++) {
    const before = grants[i - 1]!;
    const grant = grants[i]!;
    const last = before.fence + BigInt(before.fences) - 1n;
    assert.ok(grant.fence > last, `expected a token greater than ${last}, got ${grant.fence}`);
  }
}
