import { keysOf } from '../../../../lib/backends/redis/keys';
import { fc } from '../../../support/properties';

/** Returns the part of a key that a Cluster hashes: the text between the first "{" and the next "}", if any, or else the whole key. */
function hashTag(key: string): string {
  const open = key.indexOf('{');
  const close = key.indexOf('}', open + 1);
  return open === -1 || close <= open + 1 ? key : key.slice(open + 1, close);
}

const names = fc.string({
  unit: fc.constantFrom('{', '}', ':', 'a', 'b', ' ', 'lock', 'shared', 'fence'),
  minLength: 1,
  maxLength: 8,
});

test('all keys of a lock are in one slot of a Cluster', async () => {
  await fc.assert(fc.property(names, (name) => expect(new Set(keysOf(name).map(hashTag)).size).toBe(1)));
});

test('two locks have no key in common, even if one is named like a key of the other', async () => {
  const tails = fc.constantFrom('', ...keysOf('x').map((key) => key.slice('{x}'.length)));
  await fc.assert(
    fc.property(names, names, tails, (one, some, tail) => {
      const other = tail ? one + tail : some;
      fc.pre(one !== other);
      const keys = [...keysOf(one), ...keysOf(other)];
      expect(new Set(keys).size).toBe(keys.length);
    }),
  );
});

test('the first key of a lock is its name in braces', () => {
  expect(keysOf('nestlock:order:1')[0]).toBe('{nestlock:order:1}');
});
