import assert from 'node:assert/strict';
import { LockTimeoutError } from '../../core/errors';
import type { ObservedClaim } from './observed-claim';
import type { CaseDefinition } from './case-context';

/** @internal Cases for lock requests that wait for a held lock. */
export const waitingCases: readonly CaseDefinition[] = [
  // The backend must call `contended()` when a claim has to wait.
  {
    name: 'a claim that has to wait is told so, and granted when the holder releases',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!);
      await t.release(grant, waiting);
    },
  },
  {
    name: 'the claims of one process wait for each other as well',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.connect();
      const grant = await t.acquire(backend);
      const waiting = await t.enqueue(backend);
      await t.release(grant, waiting);
    },
  },
  {
    name: 'first come, first served between processes',
    needs: ['acquire', 'fifo'],
    async run(t) {
      const [holder, ...others] = await t.connectAll(5);
      let grant = await t.acquire(holder!);
      const queue = [];
      for (const backend of others) queue.push(await t.enqueue(backend));

      while (queue.length > 0) {
        await t.release(grant);
        grant = await t.granted(queue.shift()!);
        await t.expectPending(...queue);
      }
      await t.release(grant);
    },
  },
  {
    name: 'everybody who waits is served, one at a time',
    needs: ['acquire'],
    async run(t) {
      const [holder, ...others] = await t.connectAll(4);
      let grant = await t.acquire(holder!);
      const queue = new Set<ObservedClaim>();
      for (const backend of others) queue.add(await t.enqueue(backend));

      while (queue.size > 0) {
        await t.release(grant);
        const next = await t.firstSettled([...queue]);
        queue.delete(next);
        await t.expectPending(...queue);
        grant = await t.granted(next);
      }
      await t.release(grant);
    },
  },
  // Without FIFO order, new claims may overtake a waiter, but the waiter must get the lock once no new claims arrive.
  {
    name: 'without an order between processes, whoever waits is served once nobody else comes',
    needs: ['acquire'],
    lacks: 'fifo',
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!);
      await t.release(grant);

      for (let i = 0; i < 5; i++) {
        const passing = await t.settle(t.claim(c!, { wait: false }).result);
        if (passing) await t.release(passing);
      }
      await t.release(waiting);
    },
  },
  // Aborting a waiter in the middle of the queue must not give the lock to another waiter early, or block the
  // waiters behind it.
  {
    name: 'one who gives up in the middle of the line costs the others nothing',
    needs: ['acquire'],
    async run(t) {
      const [holder, ...others] = await t.connectAll(4);
      const grant = await t.acquire(holder!);
      const b = await t.enqueue(others[0]!);
      const c = await t.enqueue(others[1]!);
      const d = await t.enqueue(others[2]!);

      const reason = new Error('cancelled');
      c.abort(reason);
      assert.equal(await t.settle(c.result.catch((error: unknown) => error)), reason);
      await t.expectPending(b, d);

      await t.release(grant);
      const first = await t.firstSettled([b, d]);
      await t.release(first, first === b ? d : b);
    },
  },
  {
    name: 'a claim keeps waiting for longer than its ttl',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!, { ttl: t.renewedTtl });

      for (let i = 0; i < 6; i++) {
        await t.harness.advance(t.renewedTtl / 4);
        await t.renew(a!, [grant]);
      }

      await t.expectPending(waiting);
      await t.release(grant, waiting);
    },
  },
  {
    name: 'those who wait in one process are served in their order, whoever else waits',
    needs: ['acquire'],
    async run(t) {
      const services = await t.services(2);
      const orders = services.map((): number[] => []);
      const calls = services.flatMap((service, s) =>
        Array.from({ length: 8 }, (_, i) =>
          service.run(t.key, () => {
            orders[s]!.push(i);
          }),
        ),
      );
      await t.settleAll(calls, 'all callers');

      for (const order of orders) assert.deepEqual(order, [0, 1, 2, 3, 4, 5, 6, 7]);
    },
  },
  {
    name: 'waiting callers get LockTimeoutError when their time is up, and the lock when it is not',
    needs: ['acquire'],
    async run(t) {
      const holder = await t.connect();
      const service = await t.service();
      const grant = await t.acquire(holder);

      const short = t.ttl / 2;
      const long = t.ttl;
      const unlimited = t.background(service.acquire(t.key));
      const limited = [short, long, short].map((waitTimeout) => t.background(service.acquire(t.key, { waitTimeout })));
      for (const [i, call] of limited.entries()) {
        const error = await t.rejects(call, LockTimeoutError, 'a caller with a waitTimeout');
        assert.ok(error.waited >= (i === 1 ? long : short) - 1, `expected no timeout after only ${error.waited} ms`);
      }

      await t.release(grant);
      const lock = await t.settle(unlimited, 'the caller without a waitTimeout');
      await t.settle(lock.release());
    },
  },
];
