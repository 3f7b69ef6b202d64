import { AsyncLocalStorage } from 'node:async_hooks';
import { Alarm } from '../../lib/core/runtime/alarm';
import { type Clock, MAX_TIMER_MS, systemClock } from '../../lib/core/runtime/clock';
import { FakeClock } from '../../lib/testing';

test('an alarm rings once, for the last time that it was set for, and not after it was stopped', async () => {
  const clock = new FakeClock();
  const alarm = new Alarm(clock);
  const rung: string[] = [];
  alarm.set(10, () => rung.push('replaced'));
  alarm.set(20, () => rung.push(`last, set: ${alarm.isSet}`));
  await clock.advance(19);
  expect([rung, alarm.isSet]).toEqual([[], true]);
  await clock.advance(1);
  alarm.set(10, () => rung.push('stopped'));
  alarm.stop();
  await clock.advance(100);
  expect(rung).toEqual(['last, set: false']);
});

test('setBy keeps the earliest time, until that has come', async () => {
  const clock = new FakeClock();
  const alarm = new Alarm(clock);
  const start = clock.now();
  const rung: number[] = [];
  const ring = (time: number): void => void rung.push(time - start);
  for (const ms of [30, 10, 20, Infinity]) alarm.setBy(start + ms, ring);
  await clock.advance(50);
  alarm.setBy(start + 60, ring);
  await clock.advance(50);
  expect(rung).toEqual([10, 60]);
});

test('its timers are as long as Node.js allows, and keep the process alive as was last said', () => {
  const timers: [ms: number, timer: NodeJS.Timeout][] = [];
  const clock: Clock = {
    ...systemClock,
    setTimeout: (ring, ms) => timers[timers.push([ms, setTimeout(ring, ms)]) - 1]![1],
  };
  const alarm = new Alarm(clock);
  alarm.set(-1, () => undefined);
  alarm.set(0.1, () => undefined);
  alarm.unref().set(2 * MAX_TIMER_MS, () => undefined);
  const seen = timers.map(([ms, timer]) => [ms, timer.hasRef()]);
  alarm.stop();
  expect(seen).toEqual([
    [0, true],
    [1, false],
    [MAX_TIMER_MS, false],
  ]);
});

test('it does not ring in the async context of whoever has set it', async () => {
  const storage = new AsyncLocalStorage<string>();
  const store = new Promise((resolve) => {
    storage.run('a request', () => new Alarm(systemClock).set(0, () => resolve(storage.getStore())));
  });
  await expect(store).resolves.toBeUndefined();
});
