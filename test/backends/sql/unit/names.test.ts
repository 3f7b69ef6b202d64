import { decoded, keyOfRow, percentEncoded, rowName } from '../../../../lib/backends/kit/row-names';
import { literal } from '../../../../lib/backends/sql/database/names';
import { tableName } from '../../../../lib/backends/sql/database/options';
import { LockConfigError } from '../../../../lib/core/errors';

const KEYS = [
  'order:7',
  'a b',
  'a%20b',
  'a ',
  'a',
  "quote'",
  'back\\slash',
  'Ünïcode',
  'emoji 🎟',
  'tilde~',
  '\u0000',
  '\u0001',
  'line\nbreak',
  'A',
  'é', // composed
  'e\u0301', // decomposed
  'x'.repeat(254),
  'x'.repeat(255),
  'x'.repeat(1_024),
  'x'.repeat(1_023) + 'y',
  'ü'.repeat(1_024),
  'ü'.repeat(1_023) + 'u',
];

test('row names are unique, at most 255 characters long, and in printable ASCII', () => {
  const names = KEYS.map((key) => rowName('lease', key));
  expect(new Set(names).size).toBe(KEYS.length);
  for (const name of names) expect(name).toMatch(/^[!-~]{1,255}$/);
});

test('row names of usual keys are readable', () => {
  expect(rowName('lease', 'nestlock:order:7')).toBe('lease:nestlock:order:7');
  expect(rowName('transaction', 'a b')).toBe('transaction:a%20b');
});

test('names and labels are decoded as they were given, those that were cut without half a character', () => {
  for (const key of KEYS) expect(decoded(percentEncoded(key))).toBe(key);
  const label = '100 % Köln 🎟';
  for (let length = percentEncoded(label).length; length >= 0; length--)
    expect(label.startsWith(decoded(percentEncoded(label).slice(0, length)))).toBe(true);
  expect(keyOfRow(rowName('lease', 'a' + 'ü'.repeat(300)))).toMatch(/^aü+…$/);
});

test('different strategies have different row names', () => {
  expect(rowName('lease', 'k')).not.toBe(rowName('transaction', 'k'));
});

test('literal() quotes row names and labels, and throws for text that would need escaping', () => {
  for (const key of KEYS) expect(literal(rowName('optimistic', key))).toMatch(/^'[^'\\]*'$/);
  for (const key of KEYS) expect(literal(percentEncoded(key))).toMatch(/^'[^'\\]*'$/);
  for (const text of ["'", '\\', 'ü', '\n', '\u0000', '`' + "'"]) expect(() => literal(text)).toThrow();
});

test.each([
  ['nestlock', ['nestlock']],
  ['app.nestlock', ['app', 'nestlock']],
  ['_Locks2', ['_Locks2']],
])('the table name %j is accepted', (table, parts) => expect(tableName('table', table)).toEqual(parts));

test.each([
  [''],
  ['a.b.c'],
  ['a.'],
  ['.a'],
  ['a b'],
  ['a"b'],
  ['a;b'],
  ['2a'],
  ['täble'],
  ['x'.repeat(58)],
  [undefined],
  [7],
  [null],
])('the table name %j is refused', (table) => {
  expect(() => tableName('table', table)).toThrow(LockConfigError);
  expect(() => tableName('table', table)).toThrow(/Expected "table" to be a name such as "nestlock" or "app.nestlock"/);
});
