import { setTimeout as sleep } from 'node:timers/promises';
import type { Interval } from './intervals';
import { onSlowReply } from './stalls';

test('servers that take long to answer are told of, others are not', async () => {
  const told: Interval[] = [];
  const times = [400, 0, 0];
  const stop = onSlowReply(
    () => sleep(times.shift() ?? 0),
    (interval) => told.push(interval),
  );
  while (times.length > 0) await sleep(20);
  await stop();
  expect(told[0]!.to - told[0]!.from).toBeGreaterThanOrEqual(399);
  expect(told.length).toBeLessThan(3);
});
