import assert from 'node:assert/strict';
import { provableUntil } from '../../core/backend';
import { LockLostError } from '../../core/errors';
import type { Lock } from '../../core/lock';
import type { CaseDefinition } from './case-context';

/** @internal Cases for renewal, which must extend locks that are held, and never restore a lost or released lock. */
export const renewalCases: readonly CaseDefinition[] = [
  // `validUntil` must not exceed the current time plus the TTL, minus the safety margin that
  // `provableUntil()` subtracts.
  {
    name: 'a grant is never said to be valid for longer than its ttl less the margin',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const notLater = (validUntil: number, what: string): void => {
        const latest = provableUntil(t.now(b!), t.ttl);
        assert.ok(validUntil <= latest, `expected ${what} to be valid until ${latest} at most, got ${validUntil}`);
      };

      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!, { ttl: t.ttl });
      await t.harness.advance(t.ttl / 2);

      const release = grant.release({ ok: true });
      const next = await t.granted(waiting);
      notLater(next.validUntil, 'a grant');
      assert.equal(await t.settle(release), 'released');

      const [renewed] = await t.renew(b!, [next]);
      if (typeof renewed === 'number') notLater(renewed, 'a renewed grant');
      else assert.ok(t.now(b!) >= next.validUntil, 'expected the lock to be renewed before its deadline, got null');
      await t.settleQuietly([next.release({ ok: true })]); // on a busy machine, its short ttl may have passed
    },
  },
  {
    name: 'a lock that is renewed outlives its ttl',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      await t.renewing(async (ttl) => {
        const grant = await t.acquire(a!, { ttl });
        let { validUntil } = grant;

        for (let i = 0; i < 9; i++) {
          await t.harness.advance(ttl / 6);
          const [renewed] = await t.renew(a!, [grant]);
          const left = validUntil - t.now(a!);
          if (renewed === null && left <= 0) return false;

          assert.ok(
            renewed !== null && renewed !== undefined,
            `expected the lock to be renewed, got ${renewed}, ${left} ms early`,
          );
          assert.ok(renewed >= validUntil, `expected it to be valid until ${validUntil} at least, got ${renewed}`);
          validUntil = renewed;

          const other = i % 3 === 0 ? await t.expectRefusedUntil(validUntil, a!, b!) : null;
          if (other) return t.release(other).then(() => false);
        }

        assert.ok(validUntil >= grant.validUntil + ttl, 'expected each renewal to prolong the lock');
        await t.release(grant);
        return true;
      });
    },
  },
  // A backend that batches concurrent renewals and releases must not mix up their results.
  {
    name: 'renewals and releases of the same moment each get their own answer',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.connect();
      for (const [renewals, releases] of [
        [0, 2],
        [1, 1],
        [5, 0],
        [2, 3],
      ] as const) {
        const keys = Array.from({ length: renewals + releases }, (_, i) => t.keyOf(`-${i}`));
        const grants = await t.settleAll(
          keys.map((key) => t.acquire(backend, { key })),
          'several claims',
        );

        const kept = grants.slice(0, renewals);
        const others = grants.slice(renewals).map((grant) => t.release(grant));
        const [renewed] = await Promise.all([t.renew(backend, kept), ...others]);
        assert.ok(!renewed.includes(null), `expected all of ${renewals} to be renewed, got ${renewed.join()}`);
        await t.release(...kept);
      }
    },
  },
  // `renew()` returns one result per grant, in the order of the grants.
  {
    name: 'many are renewed together and answered in their order',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const count = Math.min(120, t.harness.maxHolds ?? 120);
      const keys = Array.from({ length: count }, (_, i) => t.keyOf(`-${i}`));
      const grants = await t.settleAll(
        keys.map((key) => t.acquire(a!, { key })),
        'many claims',
      );

      const released = new Set([1, count - 1]);
      for (const i of released) await t.release(grants[i]!);
      const answers = await t.renew(a!, grants);
      for (const [i, answer] of answers.entries()) {
        if (released.has(i)) assert.equal(answer, null, `expected null for no. ${i}, which was released`);
        else assert.equal(typeof answer, 'number', `expected no. ${i} of ${count} to be renewed, got ${answer}`);
      }

      await t.expectRefused(b!, { key: keys[0]! });
      await t.settleAll(
        grants.filter((_, i) => !released.has(i)).map((grant) => t.release(grant)),
        'many releases',
      );
      assert.deepEqual(await t.renew(a!, []), []);
    },
  },
  {
    name: 'lost, released and held locks in one renewal each get their own answer',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const [key1, key2, key3, key4] = ['1', '2', '3', '4'].map((suffix) => t.keyOf(suffix));
      const lost = await t.acquire(a!, { key: key1!, ttl: t.ttl });
      const held = await t.acquire(a!, { key: key2! });
      const released = await t.acquire(a!, { key: key3! });
      const last = await t.acquire(a!, { key: key4! });

      const theirs = await t.granted(t.claim(b!, { key: key1! }));
      await t.release(released);

      const answers = await t.renew(a!, [lost, held, released, last]);
      assert.deepEqual(
        answers.map((answer) => (answer === null ? null : typeof answer)),
        [null, 'number', null, 'number'],
      );
      await t.release(held, last, theirs);
    },
  },
  {
    name: 'a renewal after the release says null and does not bring the lock back',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const grant = await t.acquire(a!);
      await t.release(grant);
      assert.deepEqual(await t.renew(a!, [grant]), [null]);

      const next = await t.acquire(b!);
      assert.deepEqual(await t.renew(a!, [grant]), [null]);
      assert.equal(typeof (await t.renew(b!, [next]))[0], 'number');
      await t.release(next);
    },
  },
  {
    name: 'a renewal after the loss says null and does not bring the lock back',
    needs: ['acquire', 'leases'],
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const lost = await t.acquire(a!, { ttl: t.ttl });
      const theirs = await t.granted(t.claim(b!));
      assert.deepEqual(await t.renew(a!, [lost]), [null]);
      await t.expectRefused(c!);

      await t.release(theirs);
      assert.deepEqual(await t.renew(a!, [lost]), [null]);
      await t.release(await t.acquire(c!));
    },
  },
  {
    name: 'a lock is kept for as long as its section runs',
    needs: ['acquire'],
    async run(t) {
      const b = await t.service();
      await t.renewing(async (ttl) => {
        const a = await t.service({ ttl });
        let held: Lock | undefined;
        const { promise: ended, resolve: end } = Promise.withResolvers<void>();
        const body = (lock: Lock): Promise<void> => {
          held = lock;
          return ended;
        };

        const section = t.background(a.run(t.key, body));
        await t.until(() => held !== undefined, 'the section to begin');

        for (let i = 0; i < 6 && held!.held; i++) {
          await t.harness.advance(ttl / 4);
          const other = i % 2 === 0 ? await t.settle(b.tryAcquire(t.key)) : null;
          // Read `held` after the attempt, because a stall during the attempt lets the lock expire.
          assert.ok(!other || !held!.held, 'expected the lock to be refused while it is held');
          if (other) await t.settle(other.release());
        }

        const wasHeld = held!.held;
        end();
        try {
          await t.settle(section, 'the section');
          return wasHeld;
        } catch (error) {
          if (error instanceof LockLostError && error.reason === 'expired') return false;
          throw error;
        }
      });

      const lock = await t.settle(b.tryAcquire(t.key));
      assert.ok(lock, 'expected the lock to be free after the section');
      await t.settle(lock.release());
    },
  },
];
