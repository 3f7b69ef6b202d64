import assert from 'node:assert/strict';
import type { Grant, LockBackend } from '../../core/backend';
import { LockUnavailableError } from '../../core/errors';
import type { CaseDefinition, CaseContext } from './case-context';

/** @internal Cases for an unavailable store. Without a response, the backend cannot know whether the lock is held. */
export const unavailableCases: readonly CaseDefinition[] = [
  {
    name: 'a store that does not answer is unavailable, not busy',
    async run(t) {
      const backend = await t.open(await t.harness.unreachable());
      for (const wait of [true, false]) {
        const claim = t.claim(backend, { wait });
        await t.rejects(claim.result, LockUnavailableError, String(claim));
        assert.equal(claim.contended, 0, 'expected no call of contended() before the store has answered');
      }
    },
  },
  {
    name: 'opening a backend whose store does not answer gives a warning, not an error',
    async run(t) {
      const backend = await t.harness.unreachable();
      if (!backend.open) return;
      const warning = await t.settle(backend.open(), 'open()');
      await t.settleQuietly([Promise.try(() => backend.close?.())]);
      assert.equal(typeof warning, 'string', `expected open() to resolve with a warning, got ${String(warning)}`);
    },
  },
  {
    name: 'an aborted claim does not wait for a store that does not answer',
    async run(t) {
      const backend = await t.open(await t.harness.unreachable());
      const reason = new Error('cancelled');
      const claim = t.claim(backend);
      claim.abort(reason);

      assert.equal(
        await t.settle(
          claim.result.catch((error: unknown) => error),
          'the aborted claim',
          1,
        ),
        reason,
      );
    },
  },
  // Even with a very short `waitTimeout`, the error must be `LockUnavailableError`, not `LockTimeoutError`.
  {
    name: 'callers get LockUnavailableError though their own patience is shorter, and their body is not run',
    async run(t) {
      const backend = await t.open(await t.harness.unreachable());
      const service = await t.service({ backend, waitTimeout: 1 });
      const body = (): never => assert.fail('expected the section not to run');
      await t.rejects(service.run(t.key, body), LockUnavailableError, 'run()');
      await t.rejects(service.run(t.key, body, { waitTimeout: 0 }), LockUnavailableError, 'run()');
    },
  },
  {
    name: 'acquire and tryAcquire get LockUnavailableError from a store that does not answer',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.open(await t.harness.unreachable());
      const service = await t.service({ backend, waitTimeout: 1 });
      await t.rejects(service.acquire(t.key), LockUnavailableError, 'acquire()');
      await t.rejects(service.tryAcquire(t.key), LockUnavailableError, 'tryAcquire()');
      if (backend.inspect) await t.rejects(backend.inspect(t.key), LockUnavailableError, 'inspect()');
    },
  },
  // Without a response, `renew()` must return undefined or reject.
  // It must not return null, which means that the lock is lost.
  {
    name: 'a renewal that is not answered is unknown, not lost',
    needs: ['acquire'],
    async run(t) {
      const { backend, grants, lost } = await cutWhileHeld(t, 2);
      const unknown = grants.map(() => undefined); // a rejection also means that the result is unknown
      const renew = () =>
        t.settle(
          backend.renew(grants).catch(() => unknown),
          'renew()',
        );

      let answers = await renew();
      // If the store answered before the cut, ask again.
      if (answers.some((answer) => typeof answer === 'number')) answers = await renew();

      assert.equal(answers.length, grants.length);
      for (const [i, answer] of answers.entries()) {
        // Accept null too if the backend has already reported the grant as lost, for example because its
        // session has ended.
        if (lost.has(grants[i]!)) assert.ok(answer == null, `expected no renewal, got ${answer}`);
        else assert.equal(answer, undefined, `expected undefined, got ${answer}`);
      }
    },
  },
  // After the connection is cut, `release()` rejects, and `acquire()` rejects with `LockUnavailableError`.
  {
    name: 'a release that is not answered rejects, a claim is unavailable',
    needs: ['acquire'],
    async run(t) {
      const { backend, grants, lost } = await cutWhileHeld(t, 1);
      const claim = t.claim(backend, { key: t.keyOf('another') });
      await t.rejects(claim.result, LockUnavailableError, String(claim));

      const release = grants[0]!.release({ ok: true }).catch(() => 'rejected');
      const answer = await t.settle(release, 'release()');
      const expected = lost.has(grants[0]!) ? ['rejected', 'lost'] : ['rejected'];
      assert.ok(expected.includes(answer), `expected ${expected.join(' or ')}, got ${answer}`);
    },
  },
];

interface Cut {
  readonly backend: LockBackend;
  readonly grants: readonly Grant[];
  /** The grants that the backend has reported as lost. */
  readonly lost: ReadonlySet<Grant>;
}

/** Acquires `count` locks on a new backend, and then cuts its connection to the store. */
async function cutWhileHeld(t: CaseContext, count: number): Promise<Cut> {
  const { backend, cut } = await t.harness.connectCuttable();
  await t.open(backend);

  const grants: Grant[] = [];
  const lost = new Set<Grant>();
  for (let i = 0; i < count; i++) {
    const grant = await t.acquire(backend, { key: t.keyOf(`-${i}`), ttl: t.renewedTtl });
    grant.whenLost?.(() => lost.add(grant));
    grants.push(grant);
  }

  await cut();
  return { backend, grants, lost };
}
