import { MAX_KEY_LENGTH } from '../../core/input/key';
import type { CaseDefinition, CaseContext } from './case-context';

/** Keys that some stores confuse with each other. All keys of a group must be different locks. */
const GROUPS: Readonly<Record<string, (t: CaseContext) => readonly string[]>> = {
  'upper and lower case': withSuffixes('Order', 'order', 'ORDER', 'straße', 'STRASSE', 'ı', 'i', 'İ'),
  'spaces, in front, inside, behind': withSuffixes('a', 'a ', 'a  ', ' a', 'a b', 'a  b'),
  'tabs, line breaks and other control characters': withSuffixes(
    'ab',
    'a\tb',
    'a\nb',
    'a\r\nb',
    'a\u0000b',
    'a\u0001b',
    'ab\u0000',
  ),
  'names that begin like others': withSuffixes('', '1', '10', '100', '1-'),
  slashes: withSuffixes('a/b', 'a//b', 'a', 'a/', '/a', '/a/', 'a\\b'),
  'dots that mean folders elsewhere': withSuffixes('/a/../b', '/b', '/a/./b', '/a/b', '..', '.'),
  'braces that mean hash tags elsewhere': withSuffixes('{a}', '{a}b', '{b}', 'a', '{}', '{', '}', '{}a'),
  'colons, and what backends put behind names': withSuffixes(
    '',
    ':',
    ':shared',
    ':queue',
    ':fence',
    ':holders',
    '-lock-0',
  ),
  'percent signs and escapes': withSuffixes('a%2Fb', 'a/b', 'a%252Fb', 'a%b', 'a%20b', 'a b', 'a+b', 'a_b'),
  'quotes, wildcards and SQL': withSuffixes("'", '"', '`', "''", "'; --", '%', '_', '*', '?', '[a]', '$1', '\\'),
  'Unicode that looks alike': withSuffixes('é', 'e\u0301', 'e', 'ＡＢＣ', 'ABC', 'a\u200bb', 'ab', '𝔸', '😀', '😁'),
  'long names that differ at their end': (t) =>
    ['x', 'xy', '漢', '😀'].flatMap((letter) => [fill(t.keyOf(''), letter, 'a'), fill(t.keyOf(''), letter, 'b')]),
  'names that are nothing else': () => ['.', '..', '...', '/', ' ', '{}', ':', '%'],
};

/** @internal Cases for keys: every string is a valid key, and different strings are different locks. */
export const nameCases: readonly CaseDefinition[] = Object.entries(GROUPS).map(([what, names]) => ({
  name: `different locks: ${what}`,
  needs: ['acquire'],
  async run(t) {
    const [a, b] = await t.connectAll(2);
    const held = [];
    for (const key of names(t)) held.push(await t.acquire(a!, { key }));
    for (const key of names(t)) await t.expectRefused(b!, { key });
    await t.release(...held);
  },
}));

function withSuffixes(...suffixes: readonly string[]): (t: CaseContext) => readonly string[] {
  return (t) => suffixes.map((suffix) => t.keyOf(suffix));
}

/** Builds a key of the maximum length. */
function fill(start: string, letters: string, end: string): string {
  const room = MAX_KEY_LENGTH - start.length - end.length;
  return start + letters.repeat(room / letters.length) + end;
}
