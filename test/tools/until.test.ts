// Checks that the waits of the tests cannot hide a failure.
import assert from 'node:assert/strict';
import { LockLostError } from '../../lib/core/errors';
import { until, untilRenewed } from '../support/servers/until';

/** Returns a check that calls `first` in its first attempt, and succeeds in its second. */
const checkAfter = (first: () => unknown): (() => unknown) =>
  jest.fn().mockImplementationOnce(first).mockReturnValue('met');

describe('until', () => {
  test('retries after an error', async () => {
    const check = checkAfter(() => Promise.reject(new Error('not ready')));
    expect(await until('a result', check)).toBe('met');
  });

  test.each([
    ['expect', () => expect(2).toBe(1)],
    ['expect with a promise', () => expect(Promise.resolve(2)).resolves.toBe(1)],
    ['node:assert', () => assert.equal(2, 1)],
  ])('does not retry after a failed assertion of %s', async (_, assertion) => {
    await expect(until('a result', checkAfter(assertion))).rejects.toThrow(/Expected/);
  });

  test('names the last error after its timeout', async () => {
    const check = (): Promise<never> => Promise.reject(new Error('not ready'));
    await expect(until('a result', check, 0)).rejects.toThrow('a result (Error: not ready)');
  });
});

test('untilRenewed names the reason of a loss, and its causes', async () => {
  const cause = new Error('no reply', { cause: new Error('handshake timed out') });
  const signal = AbortSignal.abort(new LockLostError('key', { reason: 'expired', cause }));
  const waiting = untilRenewed({ held: false, remainingTime: () => 0, signal });
  await expect(waiting).rejects.toThrow(
    /LockLostError.*\nCaused by Error: no reply\nCaused by Error: handshake timed out/,
  );
});
