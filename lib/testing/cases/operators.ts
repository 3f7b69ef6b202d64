import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { Grant, LockBackend } from '../../core/backend';
import { LockLostError } from '../../core/errors';
import type { CaseDefinition } from './case-context';

/**
 * @internal Cases for `list()`, `free()` and `resume()`. A case passes automatically if the backend lacks its method.
 */
export const operatorCases: readonly CaseDefinition[] = [
  {
    name: 'list finds each lock that is held, by the beginning of its key',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      if (!b!.list) return;

      const keys = ['-a', '-b*', '-b{}', '-bé/%', '-c'].map((suffix) => t.keyOf(suffix));
      const grants = await Promise.all(keys.map((key) => t.acquire(a!, { key, label: 'operator' })));
      const found = async (prefix: string): Promise<string[]> => {
        const list: string[] = [];
        for await (const { key, holders } of b!.list!(prefix)) {
          assert.deepEqual(
            holders.map(({ label }) => label),
            ['operator'],
          );
          list.push(key);
        }
        return list.sort();
      };

      assert.deepEqual(await t.settle(found(t.keyOf('-b')), 'list()'), keys.slice(1, 4).sort());
      await t.release(...grants);
      assert.deepEqual(await t.settle(found(t.key), 'list()'), []);
    },
  },
  {
    name: 'free ends a lock: its holder has lost it, and the next one gets it with a greater token',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      if (!b!.free) return;
      assert.equal(await t.settle(b!.free(t.key), 'free()'), false);

      const grant = await t.acquire(a!);
      const waiting = await t.enqueue(b!);
      assert.equal(await t.settle(b!.free(t.key), 'free()'), true);
      const next = await t.granted(waiting);
      assert.ok(next.fence >= grant.fence + BigInt(grant.fences), 'expected a greater fencing token');

      // The contract allows the holder to detect the loss a few renewals late.
      for (let attempts = 0; attempts < 5; attempts++) {
        const [answer] = await t.renew(a!, [grant]);
        if (answer === null) break;
        await t.pause();
      }
      await t.expectLost(a!, grant);
      await t.release(next);
    },
  },
  {
    name: 'a detached lock is resumed by one process after the other, each with a greater token',
    needs: ['acquire'],
    async run(t) {
      if (!(await t.connect()).resume) return;

      const [a, b, c] = await t.services(3);
      const lock = await t.settle(a!.acquire(t.key), 'acquire()');
      const ticket = await t.settle(a!.detach(lock), 'detach()');
      assert.equal(lock.held, false);
      assert.equal(await t.settle(c!.tryAcquire(t.key), 'tryAcquire()'), null);

      const first = await t.settle(b!.resume(ticket), 'resume()');
      const second = await t.settle(c!.resume(ticket), 'resume()');
      assert.ok(first.fencingToken > lock.fencingToken, 'expected a greater fencing token');
      assert.ok(second.fencingToken > first.fencingToken, 'expected a greater fencing token');

      await t.rejects(b!.detach(first), LockLostError, 'detach() of a lock that another process has resumed');
      await t.settle(first.release(), 'release()');
      assert.equal(await t.settle(a!.tryAcquire(t.key), 'tryAcquire()'), null);

      await t.settle(second.release(), 'release()');
      await t.rejects(b!.resume(ticket), LockLostError, 'resume() of a lock that was released');
    },
  },
  {
    name: 'a detached lock that nobody resumes ends with its ttl, and cannot be resumed then',
    needs: ['acquire', 'leases'],
    async run(t) {
      if (!(await t.connect()).resume) return;
      const [a, b] = await t.services(2);
      const lock = await t.settle(a!.acquire(t.key), 'acquire()');
      const ticket = await t.settle(a!.detach(lock, { ttl: t.ttl }), 'detach()');
      const next = await t.settle(b!.acquire(t.key), 'acquire()');
      await t.rejects(a!.resume(ticket), LockLostError, 'resume() of a lock that has expired');
      await t.settle(next.release(), 'release()');
    },
  },
  // Resuming with the same holder id issues no new fencing token.
  // A new holder id can resume only with a higher token than the last.
  {
    name:
      'a holder that resumes its own lock keeps its token, ' +
      'and of two tries that with the greater token has the lock',
    needs: ['acquire'],
    async run(t) {
      const [a, b] = await t.connectAll(2);
      if (!a!.resume) return;

      const holder = randomUUID();
      const resume = async (backend: LockBackend, id: string, fence?: bigint): Promise<Grant | null> => {
        const terms = {
          key: t.key,
          holder: id,
          mode: 'exclusive',
          permits: 1,
          ttl: t.longTtl,
          fences: 1,
          wait: false,
        } as const;
        const { signal } = new AbortController();
        return t.settle(backend.resume!({ ...terms, fence, signal, contended: () => undefined }), 'resume()');
      };
      const successorId = (): string => holder.slice(0, 24) + randomUUID().slice(24);

      const grant = await t.acquire(a!, { holder, fences: 5 });
      const again = await resume(a!, holder);
      assert.equal(again?.fence, grant.fence + 4n);
      assert.equal((await t.renew(a!, [grant])).length, 1);

      const token = again.fence + 10n;
      const next = await resume(b!, successorId(), token);
      assert.equal(next?.fence, token);
      assert.equal(await resume(a!, successorId(), token), null);
      assert.equal(await resume(a!, randomUUID(), token + 1n), null);

      await t.expectLost(a!, grant);
      await t.release(next);
      assert.equal(await resume(a!, successorId()), null);
    },
  },
];
