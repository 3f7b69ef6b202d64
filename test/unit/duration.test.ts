import { duration } from '../../lib/core/input/duration';
import { LockConfigError } from '../../lib/core/errors';

const read = (value: unknown): number => duration(0, Infinity)('time', value);

let emitWarning: jest.SpiedFunction<typeof process.emitWarning>;
beforeEach(() => (emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue()));
afterEach(() => emitWarning.mockRestore());

test.each<[unknown, number]>([
  [1500, 1_500],
  ['1500', 1_500],
  ['0', 0],
  ['30s', 30_000],
  [' 30 s\n', 30_000],
  ['"30s"', 30_000],
  ["'5m'", 300_000],
  ['1m30s', 90_000],
  ['1h 30m', 5_400_000],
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

test.each(['2', '10', '29', ' 5 '])('the text %p needs a unit, since its author means seconds', (text) => {
  expect(() => read(text)).toThrow(/with a unit, such as "30s"/);
});

test('a number is always in ms', () => {
  expect(read(2)).toBe(2);
});

test.each([
  ['60', '"60" is read as "60ms". Write that, or "60s".'],
  ['86400', '"86400" is read as "86.4s". Write that, or "86400s".'],
  ['30000', '"30000" is read as "30s". Write that, or "30000s".'],
  ['"45"', String.raw`"\"45\"" is read as "45ms". Write that, or "45s".`],
  ['3600000', '"3600000" is read as "1h". Write that.'], // "3600000s" would exceed the maximum
  ['1M', '"1M" is read as "1m". Write that, or "30d".'],
])('the text %p causes a warning, once for each option', (text, message) => {
  const check = duration(0, 40 * 86_400_000);
  for (const name of ['ttl', 'ttl', 'wait', 'ttl']) check(name, text);
  const options = { type: 'NestlockWarning', code: 'NESTLOCK_UNIT' };
  expect(emitWarning.mock.calls).toEqual([
    [`"ttl": ${message}`, options],
    [`"wait": ${message}`, options],
  ]);
});

test('numbers, texts with a unit, 0, and what is refused cause no warning', () => {
  for (const value of [60, 86_400, '61ms', '5m', '1h 30M', '0', 'Infinity']) duration(0, Infinity)('another', value);
  for (const value of ['10', '999']) expect(() => duration(1_000)('another', value)).toThrow(LockConfigError);
  expect(emitWarning).not.toHaveBeenCalled();
});
