import assert from 'node:assert/strict';
import { LockConfigError, LockConflictError } from '../../core/errors';
import { grantOf } from '../../core/holding/hold-set';
import type { Lock } from '../../core/lock';
import type { CaseDefinition } from './case-context';

/** Asks for the lock's transaction, if it has one. The SQL backends repeat only a critical section that has done so. */
function useTransaction(lock: Lock): unknown {
  const grant: object = grantOf(lock, 'This case');
  return 'client' in grant ? grant.client : undefined;
}

/**
 * @internal Cases for optimistic backends, which run critical sections concurrently and detect conflicts on release.
 */
export const optimisticCases: readonly CaseDefinition[] = [
  // Concurrent claims are all granted. The first successful release wins, and later ones return 'conflict'.
  {
    name: 'nobody waits, and of several at once the first to finish wins',
    lacks: 'acquire',
    async run(t) {
      const [a, b, c] = await t.connectAll(3);
      const first = await t.acquire(a!);
      const second = await t.acquire(b!, { wait: true });
      const failed = await t.acquire(c!);

      assert.equal(await t.settle(failed.release({ error: new Error('the section failed') })), 'released');
      await t.release(first, first);
      assert.equal(await t.settle(second.release({ ok: true })), 'conflict');
      assert.equal(await t.settle(second.release({ ok: true })), 'conflict');
      await t.release(await t.acquire(b!));
    },
  },
  {
    name: 'work on different keys does not conflict',
    lacks: 'acquire',
    async run(t) {
      const [a, b] = await t.connectAll(2);
      const first = await t.acquire(a!, { key: t.keyOf('a') });
      const second = await t.acquire(b!, { key: t.keyOf('A') });
      await t.release(first, second);
    },
  },
  {
    name: 'a body that met a conflict is run again',
    lacks: 'acquire',
    async run(t) {
      const [a, b] = await t.services(2);
      let runs = 0;
      const overtaken = a!.run(t.key, async (lock) => {
        useTransaction(lock);
        runs++;
        if (runs === 1) await b!.run(t.key, () => undefined);
        return runs;
      });
      assert.equal(await t.settle(overtaken), 2);
    },
  },
  {
    name: 'a body that meets conflicts in every attempt ends with LockConflictError',
    lacks: 'acquire',
    async run(t) {
      const [a, b] = await t.services(2);
      const overtaken = a!.run(t.key, (lock) => {
        useTransaction(lock);
        return b!.run(t.key, () => undefined);
      });
      await t.rejects(overtaken, LockConflictError, 'run()');
    },
  },
  {
    name: 'acquire and tryAcquire are refused with LockConfigError',
    lacks: 'acquire',
    async run(t) {
      const service = await t.service();
      await t.rejects(service.acquire(t.key), LockConfigError, 'acquire()');
      await t.rejects(service.tryAcquire(t.key), LockConfigError, 'tryAcquire()');
    },
  },
  {
    name: 'there is no fencing token',
    lacks: 'acquire',
    async run(t) {
      const service = await t.service();
      const call = service.run(t.key, (lock) => String(lock.fencingToken));
      await t.rejects(call, LockConfigError, 'fencingToken');
    },
  },
];
