import { duration } from '../../lib/core/input/duration';
import { LockConfigError } from '../../lib/core/errors';

const read = (value: unknown): number => duration(0, Infinity)('time', value);

test.each<[unknown, number]>([
  [1500, 1_500],
  ['1500ms', 1_500],
  ['0', 0],
  ['30s', 30_000],
  [' 30 s\n', 30_000],
  ['"30s"', 30_000],
  ["'5m'", 300_000],
  ['1m30s', 90_000],
  ['1h 30m', 5_400_000],
  ['1h 30M', 5_400_000],
  ['1 hour 30 minutes', 5_400_000],
  ['30\u00A0s', 30_000],
  ['Infinity', Infinity],
  ['infinity', Infinity],
])('%p is a duration', (text, ms) => {
  expect(read(text)).toBe(ms);
});

test.each([
  ...['', ' ', 'soon', 'undefined', 'PT30S', '00:00:30', '1,5s', '1m30', '1m30s5', '-1m30s', '5 parsecs', 's30'],
  ...[null, {}, [], true, new Date(), 5n],
])('%p is refused, with an example', (value) => {
  expect(() => read(value)).toThrow(LockConfigError);
  expect(() => read(value)).toThrow(/such as "30s" or "5m", got /);
});

test('where no limit is possible, the error says how to write it', () => {
  expect(() => read('never')).toThrow(/, got "never"\. For no limit, write Infinity\.$/);
  expect(() => duration(1)('time', 'never')).toThrow(/, got "never"\.$/);
});

test('a number is always in ms', () => {
  expect(read(2)).toBe(2);
});

test.each([
  ['300', '"300ms" for milliseconds, or "300s" for seconds'],
  ['86400000', '"86400000ms" for milliseconds, or "86400000s" for seconds'],
  ['0.5', '"0.5ms" for milliseconds, or "0.5s" for seconds'],
  [' 5 ', '"5ms" for milliseconds, or "5s" for seconds'],
  ['"45"', '"45ms" for milliseconds, or "45s" for seconds'],
  ['1M', '"1m" for minutes, or "30d" for months'],
  ['3 M', '"3m" for minutes, or "90d" for months'],
])('the string %p is refused every time, with both readings', (text, readings) => {
  const message = `Expected "time" to have an unambiguous unit, got ${JSON.stringify(text)}. Write ${readings}.`;
  expect(() => read(text)).toThrow(LockConfigError);
  expect(() => read(text)).toThrow(message);
});
