import { type Fault, asStale } from '../../../../lib/backends/sql/database/failures';
import { Outage, retry, untilAvailable, untilExpired } from '../../../../lib/backends/kit/requests';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { shouldRetry } from '../../../../lib/backends/sql/database/retries';
import { LockConfigError, LockUnavailableError } from '../../../../lib/core/errors';
import { FakeClock } from '../../../../lib/testing';

let clock: FakeClock;
beforeEach(() => (clock = new FakeClock()));

/** Counts the attempts of a request that always fails. */
async function triesOf(error: Error, rule: Parameters<typeof retry>[1]): Promise<number> {
  const request = jest.fn().mockRejectedValue(error);
  const result = retry(request, rule).catch((last: unknown) => last);
  await clock.advance(60_000);
  expect(await result).toBe(error);
  return request.mock.calls.length;
}

test.each<[string, Error, Fault | undefined, number]>([
  ['a conflict', new Error(), 'conflict', 10],
  ['a missing table', new Error(), 'noTable', 10],
  ['the failure of an old connection', asStale(new Error()), 'ended', 10],
  ['a locked row', new Error(), 'locked', 2],
  ['the failure of a new connection', new Error(), 'ended', 1],
  ['an unknown error', new Error(), undefined, 1],
])('a statement is sent a bounded number of times after %s', async (_, error, fault, expected) => {
  expect(await triesOf(error, (each, tries) => shouldRetry(clock, each, fault, tries))).toBe(expected);
});

describe.each<[string, Error, number, number]>([
  ['no connection', new LockUnavailableError('', { cause: 'ended' }), 11, 11],
  ['a read-only server', new LockUnavailableError('', { cause: 'readOnly' }), 11, 11],
  ['a refusal', new LockUnavailableError('', { cause: 'refused' }), 1, 11],
  ['a wrong configuration', new LockConfigError(''), 1, 1],
])('during an outage with %s', (_, error, atFirst, afterWait) => {
  const dialect = {
    name: 'SQL',
    isRefusal: (cause: unknown) => cause !== 'ended',
    diagnose: (cause: unknown) => cause as Fault,
  };

  test(`a call has ${atFirst} tries, within commandTimeout of its start`, async () => {
    const [early, late] = [0, 1].map(() => new Outage({ clock, dialect, commandTimeout: 1_000 }));
    expect([await triesOf(error, early!.mayRetry), await triesOf(error, late!.mayRetry)]).toEqual([atFirst, 1]);
  });

  test(`a waiter has ${afterWait}, however long it has waited, and as many in the next outage`, async () => {
    const outage = new Outage({ clock, dialect, commandTimeout: 1_000 });
    for (let i = 0; i < 2; i++) {
      outage.onWait();
      await clock.advance(60_000);
      expect(await triesOf(error, outage.mayRetry)).toBe(afterWait);
    }
  });
});

test('the last retry of an outage gets a whole commandTimeout, so a call fails within twice that time', async () => {
  const dialect = { name: 'SQL', isRefusal: () => false };
  const context = { clock, dialect, timeouts: new Timeouts(clock), commandTimeout: 1_000 };
  const start = clock.now();
  const request = (): Promise<never> => {
    const isSilent = clock.now() - start >= 900;
    return isSilent ? new Promise(() => undefined) : Promise.reject(new Error('connection refused'));
  };

  const failedAfter = untilAvailable(context, request).catch(() => clock.now() - start);
  await clock.advance(60_000);

  expect(await failedAfter).toBeGreaterThanOrEqual(1_900);
  expect(await failedAfter).toBeLessThanOrEqual(2_000);
});

test('a release is sent until its lock has expired', async () => {
  const deadline = clock.now() + 950;
  expect(await triesOf(new Error(), () => untilExpired(clock, deadline))).toBe(11);
});
