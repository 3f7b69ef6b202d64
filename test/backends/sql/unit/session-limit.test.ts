import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import type { Connection } from '../../../../lib/backends/sql/database/database';
import { type Abandoned, SessionLimit } from '../../../../lib/backends/sql/database/session-limit';
import { FakeClock } from '../../../../lib/testing';

const connection = {} as Connection;

/** Creates a `SessionLimit` with a single slot, and reserves that slot. Requests named "renewal …" are urgent. */
async function setUp() {
  const clock = new FakeClock();
  const findRunning = jest.fn(async (abandoned: readonly Abandoned[]) => abandoned.map((each) => each.connection));
  const timeouts = new Timeouts(clock);
  const limit = new SessionLimit({ clock, timeouts, commandTimeout: 2_000, size: () => 1, findRunning });
  const outcomes: string[] = [];
  const reserve = (name: string): void =>
    void limit.reserve(name.startsWith('renewal')).then(
      () => outcomes.push(name),
      (error: Error) => outcomes.push(`${name}: ${error.message}`),
    );
  await limit.reserve();
  return { clock, limit, findRunning, outcomes, reserve };
}

test('released slots go to the requests in order, without a question to the server', async () => {
  const { clock, limit, findRunning, outcomes, reserve } = await setUp();
  ['first', 'second'].forEach(reserve);
  limit.release();
  await clock.advance(0);
  expect(outcomes).toEqual(['first']);
  await clock.advance(2_000);
  expect(outcomes[1]).toMatch(/^second: no connection became available within 2000 ms/);
  expect(findRunning).not.toHaveBeenCalled();
});

test('an abandoned session keeps its slot until the server no longer runs its statement', async () => {
  const { clock, limit, findRunning, outcomes, reserve } = await setUp();
  limit.release(connection);
  await clock.advance(60_000);
  reserve('first');
  await clock.advance(500);
  expect(outcomes).toEqual([]);
  expect(findRunning.mock.calls.map(([abandoned]) => abandoned[0]!.age)).toEqual([60_000, 60_200, 60_400]);
  findRunning.mockResolvedValue([]);
  await clock.advance(200);
  expect(outcomes).toEqual(['first']);
});

test('the server is asked only while requests wait', async () => {
  const { clock, limit, findRunning, outcomes, reserve } = await setUp();
  limit.release(connection);
  reserve('first');
  await clock.advance(2_500);
  expect(outcomes).toEqual([expect.stringMatching(/^first: the server is still running 1 statements/)]);
  findRunning.mockClear();
  await clock.advance(60_000);
  expect(findRunning).not.toHaveBeenCalled();
});

test('if the server is unreachable, requests fail with its error, and the slot stays occupied', async () => {
  const { clock, limit, findRunning, outcomes, reserve } = await setUp();
  limit.release(connection);
  findRunning.mockRejectedValueOnce(new Error('ECONNREFUSED'));
  reserve('first');
  await clock.advance(0);
  reserve('second');
  await clock.advance(500);
  expect(outcomes).toEqual(['first: ECONNREFUSED']);
});

test('renewals overtake other requests, but get only every second slot', async () => {
  const { clock, limit, outcomes, reserve } = await setUp();
  const names = ['first', 'second', 'third', 'renewal 1', 'renewal 2'];
  names.forEach(reserve);
  names.forEach(() => limit.release());
  await clock.advance(0);
  expect(outcomes).toEqual(['renewal 1', 'first', 'renewal 2', 'second', 'third']);
});

test.each(['timed out', 'been rejected'])('a renewal that has %s gets no slot', async (end) => {
  const { clock, limit, outcomes, reserve } = await setUp();
  reserve('renewal');
  if (end === 'been rejected') limit.rejectAll(new Error('ECONNREFUSED'));
  await clock.advance(end === 'timed out' ? 2_500 : 0);

  reserve('next');
  limit.release();
  await clock.advance(0);
  expect(outcomes).toEqual([expect.stringMatching(/^renewal: /), 'next']);
});
