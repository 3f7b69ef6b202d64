import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { LockLostError } from '../../core/errors';
import type { LockService } from '../../core/lock-service';
import type { CaseContext, CaseDefinition } from './case-context';

const DONE = { ran: true, result: 'done' };

/**
 * Creates two services and warms up their connections, because a first request can take longer than the
 * period under test.
 */
async function warmedUpServices(t: CaseContext): Promise<readonly LockService[]> {
  const services = await t.services(2);
  for (const service of services) {
    await t.settle(
      service.run(t.keyOf('first'), () => undefined),
      'run()',
    );
  }
  return services;
}

/** @internal Cases for `once()`. They pass automatically if the backend does not support `once()`. */
export const onceCases: readonly CaseDefinition[] = [
  {
    name: 'work that was done is not repeated by any process, until its time is over',
    needs: ['acquire'],
    async run(t) {
      const backend = await t.connect();
      if (!backend.recall) return;

      const [a, b] = await warmedUpServices(t);
      const once = (service: LockService, key: string, remember: number): Promise<unknown> =>
        t.settle(
          service.once(key, () => 'done', { remember }),
          'once()',
        );

      const scenario = async (remember: number): Promise<boolean> => {
        const key = t.keyOf(`-${remember}`);
        const end = t.now(backend) + remember;
        assert.deepEqual(await once(a!, key, remember), DONE);
        const repeated = await once(b!, key, remember);
        const hasExpired = t.now(backend) >= end;
        if (hasExpired && isDeepStrictEqual(repeated, DONE)) return false;
        assert.deepEqual(repeated, { ran: false });

        assert.deepEqual(await once(b!, t.keyOf(`-another-${remember}`), remember), DONE);

        await t.harness.advance(remember + 10);
        assert.deepEqual(await once(b!, key, remember), DONE);
        return true;
      };
      await t.withGrowingTtl(scenario, 'expected the work not to be repeated within its period');
    },
  },
  // Among concurrent `once()` calls, exactly one completes the work.
  // If the first call fails, another call runs the work.
  {
    name: 'of many calls at once, one does the work, and one that fails is replaced',
    needs: ['acquire'],
    async run(t) {
      if (!(await t.connect()).recall) return;

      const services = await t.services(3);
      let attempts = 0;
      const work = async (): Promise<string> => {
        attempts++;
        if (attempts === 1) throw new Error('the first one fails');
        return 'done';
      };

      const calls = services.flatMap((service) =>
        [1, 2, 3].map(() => service.once(t.key, work, { remember: t.longTtl }).catch((error: Error) => error.message)),
      );
      const answers = await t.settleAll(calls, 'calls of once()');

      const results = answers.map((answer) => (typeof answer === 'string' ? answer : String(answer.result)));
      assert.deepEqual(results.sort(), ['done', 'the first one fails', ...Array<string>(7).fill('undefined')]);
      assert.equal(attempts, 2);
    },
  },
  // A call made within the `remember` period must skip the work, even if the period ends while the call
  // waits for the lock.
  {
    name: 'a call that came in time does not repeat work that took longer than its time',
    needs: ['acquire'],
    async run(t) {
      if (!(await t.connect()).recall) return;

      const [a, b] = await warmedUpServices(t);
      const remember = t.renewedTtl / 2; // the second call must start within this period
      const { promise: begun, resolve: begin } = Promise.withResolvers<void>();
      const { promise: finished, resolve: finish } = Promise.withResolvers<void>();
      const work = (): Promise<void> => {
        begin();
        return finished;
      };
      void a!.once(t.key, work, { remember });
      await t.settle(begun, 'the first call to begin');

      const waiting = b!.once(t.key, () => assert.fail('expected the work not to be repeated'), { remember });
      await t.harness.advance(2 * remember);
      finish();
      assert.deepEqual(await t.settle(waiting, 'the second call'), { ran: false });
    },
  },
  // Work whose lock was force-released must not be recorded as done, even if the holder has not noticed the loss yet.
  {
    name: 'work whose lock an operator has ended does not count, though its holder has not heard of it',
    needs: ['acquire'],
    async run(t) {
      const { recall, free } = await t.connect();
      if (!recall || !free) return;

      const operator = await t.connect();
      const [a, b] = await t.services(2);
      const work = async (): Promise<string> => {
        assert.equal(await operator.free!(t.key), true);
        return 'half of it';
      };

      await t.rejects(a!.once(t.key, work, { remember: t.longTtl }), LockLostError, 'once() whose lock was ended');
      const next = b!.once(t.key, () => 'all of it', { remember: t.longTtl });
      assert.deepEqual(await t.settle(next, 'the next call'), { ran: true, result: 'all of it' });
    },
  },
  {
    name: 'work that is forgotten is done again',
    needs: ['acquire'],
    async run(t) {
      if (!(await t.connect()).forget) return;

      const [a, b] = await t.services(2);
      const once = (): Promise<unknown> =>
        t.settle(
          a!.once(t.key, () => 'done', { remember: t.longTtl }),
          'once()',
        );

      assert.equal(await t.settle(b!.forget(t.key), 'forget()'), false);
      await once();
      assert.equal(await t.settle(b!.forget(t.key), 'forget()'), true);
      assert.deepEqual(await once(), { ran: true, result: 'done' });
    },
  },
];
