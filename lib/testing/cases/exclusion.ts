import assert from 'node:assert/strict';
import type { LockService } from '../../core/lock-service';
import type { CaseDefinition, CaseContext } from './case-context';

/** @internal Cases for mutual exclusion: a lock has one holder at a time, and only the holder can release it. */
export const exclusionCases: readonly CaseDefinition[] = [
  {
    name: 'a free lock is granted, and can be had again after its release',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.connect();
      for (let i = 0; i < 3; i++) {
        const claim = t.claim(backend, { wait: i > 0 });
        const grant = await t.granted(claim);
        assert.equal(typeof grant.fence, 'bigint');
        assert.ok(grant.fence > 0n, `expected a positive token, got ${grant.fence}`);
        assert.ok(grant.validUntil > t.now(backend), 'expected the grant to be valid when it arrives');
        assert.equal(claim.contended, 0, 'expected no call of contended() for a free lock');
        await t.release(grant);
      }
    },
  },
  {
    name: 'a held lock is refused with null to a claim that does not wait',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      await t.expectRefused(b!);
      await t.expectRefused(a!);
      await t.release(grant);
      await t.release(await t.acquire(b!));
    },
  },
  // A claim that does not wait must leave no entry in the queue.
  {
    name: 'a refused claim leaves nothing in the line',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      for (let i = 0; i < 5; i++) await t.expectRefused(b!);
      await t.release(grant);
      await t.release(await t.acquire(a!));
    },
  },
  {
    name: 'a release after an error frees the lock as well',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      assert.equal(await t.settle(grant.release({ error: new Error('the section failed') })), 'released');
      await t.release(await t.acquire(b!));
    },
  },
  {
    name: 'release is idempotent, and a second one does not free the next holder',
    needs: ['acquire'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const first = await t.acquire(a!);
      await t.release(first, first);
      const second = await t.acquire(b!);
      await t.release(first);
      await t.expectRefused(c!);
      await t.release(second);
    },
  },
  {
    name: 'two releases at once give the same answer',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.connect();
      const grant = await t.acquire(backend);
      const answers = await t.settle(Promise.all([grant.release({ ok: true }), grant.release({ ok: true })]));
      assert.deepEqual(answers, ['released', 'released']);
    },
  },
  // A repeated claim with the same holder id is granted, and a single release then frees the lock.
  {
    name: 'acquire is idempotent for the holder: asked again it has the same lock, once',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const claim = t.claim(a!, { wait: false });
      const first = await t.granted(claim);
      const again = await t.acquire(a!, { holder: claim.holder });
      assert.ok(again.fence >= first.fence, `expected a token of at least ${first.fence}, got ${again.fence}`);
      await t.expectRefused(b!);
      await t.release(again);
      await t.release(await t.acquire(b!));
    },
  },
  {
    name: 'locks of different keys do not touch each other',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const first = await t.acquire(a!, { key: t.keyOf('1') });
      const second = await t.acquire(b!, { key: t.keyOf('2') });
      const waiting = await t.enqueue(b!, { key: t.keyOf('1') });
      const third = await t.acquire(a!, { key: t.keyOf('3') });

      await t.release(second, third);
      await t.expectPending(waiting);
      await t.release(first, waiting);
    },
  },
  // Callers in several processes increment a counter non-atomically. The lock must prevent lost updates.
  {
    name: 'a counter without atomicity loses no update to many callers of several processes',
    needs: ['acquire'],
    async run(t) {
      const services = await t.services(3);
      await countTogether(t, services, 15, (service, body) => service.run(t.key, body));
    },
  },
  // Checks for lost counter updates when every caller acquires the lock from the store, never from another caller
  // in its process.
  {
    name: 'the same without local hand-off',
    needs: ['acquire'],
    async run(t) {
      const services = await t.services(3, { maxLocalHandoffs: 0 });
      await countTogether(t, services, 6, (service, body) => service.run(t.key, body));
    },
  },
  {
    name: 'several keys in opposite orders end in no deadlock',
    needs: ['acquire'],
    async run(t) {
      const services = await t.services(3);
      const [x, y, z] = ['x', 'y', 'z'].map((suffix) => t.keyOf(suffix));
      const orders = [
        [x!, y!],
        [y!, x!],
        [z!, y!, x!],
      ];
      await countTogether(t, services, 6, (service, body, i) => service.run(orders[i % orders.length]!, body));
    },
  },
  // `tryAcquire()` resolves with null while the lock is held, and a critical section that throws still
  // releases the lock.
  {
    name: 'tryAcquire says null while another process holds the lock, and nobody is hurt by a body that throws',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.services(2);
      const failure = new Error('the section failed');
      const run = a!.run(t.key, async () => {
        assert.equal(await b!.tryAcquire(t.key), null);
        throw failure;
      });
      assert.equal(await t.settle(run.catch((error: unknown) => error)), failure);

      const lock = await t.settle(b!.tryAcquire(t.key));
      assert.ok(lock?.held, 'expected the lock to be free after the section has thrown');
      await t.settle(lock.release());
    },
  },
];

/**
 * Has all callers read a counter, pause and write it back.
 * The total is correct only if their critical sections never overlap.
 */
async function countTogether(
  t: CaseContext,
  services: readonly LockService[],
  callers: number,
  lock: (service: LockService, body: () => Promise<void>, i: number) => Promise<void>,
): Promise<void> {
  let count = 0;
  const body = async (): Promise<void> => {
    const seen = count;
    await t.pause();
    await t.pause();
    count = seen + 1;
  };

  const calls = services.flatMap((service) => Array.from({ length: callers }, (_, i) => lock(service, body, i)));
  await t.settleAll(calls, `${calls.length} callers`);
  assert.equal(count, calls.length, 'expected no update to be lost');
}
