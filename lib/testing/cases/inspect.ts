import assert from 'node:assert/strict';
import type { LockState } from '../../core/backend';
import type { CaseDefinition } from './case-context';

/** @internal Cases for `inspect()`. They pass automatically if the backend lacks that method. */
export const inspectCases: readonly CaseDefinition[] = [
  {
    name: 'inspect tells who holds a lock, and how many wait',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      if (!b!.inspect) return;
      assert.deepEqual(await t.settle(b!.inspect(t.key), 'inspect()'), { holders: [], waiters: 0 });

      const grant = await t.acquire(a!, { label: 'first' });
      const waiting = await t.enqueue(a!, { label: 'second' });

      const inspect = async (): Promise<LockState> => {
        const state = await t.settle(b!.inspect!(t.key), 'inspect()');
        assert.deepEqual(
          state.holders.map(({ label, mode }) => [label, mode]),
          [['first', 'exclusive']],
        );
        return state;
      };

      let { holders, waiters } = await inspect();
      // A waiter's entry can expire while the store stalls, until the waiter writes it again.
      for (let i = 0; waiters === 0 && i < 10; i++) {
        await t.harness.advance(t.ttl / 10);
        ({ holders, waiters } = await inspect());
      }

      assert.equal(waiters, 1);
      const { fencingToken = grant.fence, remainingTime = 1 } = holders[0]!;
      assert.ok(fencingToken >= grant.fence && fencingToken < grant.fence + BigInt(grant.fences), 'another token');
      assert.ok(remainingTime > 0, `expected some time to remain, got ${remainingTime} ms`);

      await t.release(grant);
      await t.release(await t.granted(waiting));
      assert.deepEqual(await t.settle(b!.inspect(t.key), 'inspect()'), { holders: [], waiters: 0 });
    },
  },
  {
    name: 'inspect tells all shared holders',
    needs: ['acquire', 'shared'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      if (!b!.inspect) return;

      const grants = [
        await t.acquire(a!, { mode: 'shared', permits: Infinity, label: 'one' }),
        await t.acquire(b!, { mode: 'shared', permits: Infinity, label: 'two' }),
      ];

      const { holders } = await t.settle(b!.inspect(t.key), 'inspect()');
      assert.deepEqual(holders.map(({ label, mode }) => `${mode} ${label}`).sort(), ['shared one', 'shared two']);
      await Promise.all(grants.map((grant) => t.release(grant)));
    },
  },
];
