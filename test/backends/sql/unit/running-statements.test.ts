import type { Connection } from '../../../../lib/backends/sql/database/database';
import { RunningStatements } from '../../../../lib/backends/sql/transaction/running-statements';
import { FakeClock } from '../../../../lib/testing';

const create = (): RunningStatements => new RunningStatements({ isBusy: false } as Connection, new FakeClock());

it("does not return the driver's promise, whose rejection would count as handled", async () => {
  const failure = new Error('duplicate key');
  const ofDriver = Promise.reject(failure);

  const returned = create().track(['INSERT'], () => ofDriver);
  expect(returned).not.toBe(ofDriver);
  await expect(returned).rejects.toBe(failure);
});

it('does not wait for a callback that a cursor of pg ignores', () => {
  const running = create();
  const cursor = { submit: () => undefined };

  expect(running.track([cursor, () => undefined], () => cursor)).toBe(cursor);
  expect(running.isEmpty).toBe(true);
});

it('counts a statement until the driver calls back, and passes on `this` and the results', async () => {
  const running = create();
  const callback = jest.fn();
  const command = {};
  const [, wrapped] = running.track(['SELECT 1', callback], (args) => args) as [string, typeof callback];
  expect(running.isEmpty).toBe(false);

  wrapped.call(command, null, ['row']);
  await running.untilIdle();
  expect(running.isEmpty).toBe(true);
  expect(callback.mock.calls).toEqual([[null, ['row']]]);
  expect(callback.mock.contexts[0]).toBe(command);
});
