import { LockConfigError } from '../../lib/core/errors';
import { duration } from '../../lib/core/input/duration';
import { fc } from '../support/properties';
import { rejectionOf, textOf } from './support';

const UNITS = Object.entries({ ms: 1, s: 1_000, seconds: 1_000, m: 60_000, min: 60_000, h: 3_600_000, H: 3_600_000 });
const spaces = fc.constantFrom('', ' ', '\t', '\u00a0');

const part = fc.tuple(fc.nat(400), spaces, fc.constantFrom(...UNITS)).map(([quarters, space, [unit, factor]]) => ({
  text: `${quarters / 4}${space}${unit}`,
  ms: (quarters / 4) * factor,
}));

it('a duration is the sum of its parts, with or without spaces and quotes', async () => {
  const lists = fc.array(part, { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(lists, spaces, fc.constantFrom('', '"', "'", '\n'), (parts, space, quote) => {
      const joined = parts.map(({ text }) => text).join(space);
      const sum = parts.reduce((total, { ms }) => total + ms, 0);
      expect(duration(0)('ttl', quote + joined + quote)).toBe(sum);
    }),
  );
});

it('a duration whose last part has no unit is rejected', async () => {
  await fc.assert(
    fc.property(part, spaces, fc.nat(), ({ text }, space, number) => {
      expect(() => duration(0)('ttl', `${text}${space}${number}`)).toThrow(LockConfigError);
    }),
  );
});

it('a number without a unit, or with "M", is rejected with two readings that are both accepted', async () => {
  const check = duration(0, Number.MAX_SAFE_INTEGER);
  const numbers = fc.integer({ min: 1, max: 400_000 }).map((quarters) => quarters / 4);
  const units = fc.constantFrom(['', 1, 1_000] as const, ['M', 60_000, 30 * 86_400_000] as const);
  const quotes = fc.constantFrom('', '"', "'", '\n');
  await fc.assert(
    fc.property(numbers, spaces, units, quotes, (number, space, [unit, ...factors], quote) => {
      const error = rejectionOf(() => check('ttl', `${quote}${number}${space}${unit}${quote}`));
      expect(error).toBeInstanceOf(LockConfigError);

      const readings = error!.message.match(/(?<=")[^"]+(?=" for )/g)!;
      expect(readings.map((text) => check('ttl', text))).toEqual(factors.map((factor) => number * factor));
    }),
  );
});

it('any value is within the range, or rejected with an error that names the option', async () => {
  const check = duration(100, 3_600_000);
  const values = fc.oneof(textOf([...'0159.,-+e msMhd"', 'Infinity']), fc.double(), fc.jsonValue({ maxDepth: 1 }));
  await fc.assert(
    fc.property(values, (value) => {
      const error = rejectionOf(() => check('ttl', value));
      if (error) {
        expect(error).toBeInstanceOf(LockConfigError);
        expect(error.message).toContain('Expected "ttl"');
        return;
      }

      expect(check('ttl', value)).toBeGreaterThanOrEqual(100);
      expect(check('ttl', value)).toBeLessThanOrEqual(3_600_000);
    }),
  );
});
