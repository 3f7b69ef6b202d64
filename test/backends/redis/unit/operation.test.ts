import type { FailoverGate } from '../../../../lib/backends/redis/failover-gate';
import { Operation, PARTS } from '../../../../lib/backends/redis/operation';
import { systemClock } from '../../../../lib/core/runtime/clock';

const COMMAND_TIMEOUT = 1_000;

afterEach(() => jest.restoreAllMocks());

/** Returns when an operation fails that is held back, if new locks are delayed in this period. All times are in ms. */
function timeOfFailure(delay: { readonly from: number; readonly to: number }): number {
  let now = 0;
  jest.spyOn(systemClock, 'now').mockImplementation(() => now);

  const gate = {
    get isDelaying() {
      return delay.from <= now && now < delay.to;
    },
  } as FailoverGate;
  const batcher = {
    settings: { commandTimeout: COMMAND_TIMEOUT },
    gate,
    connectionErrors: { last: undefined },
    timeoutReason: 'did not answer',
    enqueue: jest.fn(),
    onDelay: jest.fn(),
    end: jest.fn(),
  };
  const onError = jest.fn();
  const operation = new Operation(batcher, ['k'], ['acquire'], { onReply: jest.fn(), onError });
  operation.isWaiting = true;

  while (onError.mock.calls.length === 0 && now < 60_000) {
    now += COMMAND_TIMEOUT / PARTS;
    operation.onTimeout();
  }
  return now;
}

test('the delay after a restart does not count towards commandTimeout', () => {
  expect(timeOfFailure({ from: 0, to: 0 })).toBe(1_000);
  expect(timeOfFailure({ from: 900, to: 2_900 })).toBe(3_750);
});

test('one restart after another does not delay an operation forever', () => {
  expect(timeOfFailure({ from: 0, to: Infinity })).toBe(11_000);
});
