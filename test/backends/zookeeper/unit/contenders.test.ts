import {
  contendersIn,
  hasUniqueNumber,
  tagOf,
  namesOf,
  prefixOf,
  RECIPES,
  positionOf,
} from '../../../../lib/backends/zookeeper/contenders';

const { readWrite, mutex } = RECIPES;
const uuid = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;
/** Formats a sequence number like Java's `String.format("%010d")`, where the minus sign counts towards the width. */
const digits = (n: number): string => (n < 0 ? `-${String(-n).padStart(9, '0')}` : String(n).padStart(10, '0'));

let made = 0;
const write = (n: number): string => `${prefixOf(uuid(++made))}__WRIT__${digits(n)}`;
const read = (n: number, permits?: number): string =>
  `${prefixOf(uuid(++made))}${tagOf(readWrite, { mode: 'shared', permits: permits ?? Infinity })}${digits(n)}`;
const lock = (n: number): string => `${prefixOf(uuid(++made))}lock-${digits(n)}`;

/** Returns the queue position of the last name, and expects that it does not depend on the order in which the server lists nodes. */
function positionOfLast(...names: string[]): unknown {
  const own = names.at(-1)!;
  const positions = [names, [...names].reverse(), [...names].sort()].map((list) => positionOf(own, list, readWrite));
  expect(new Set(positions.map((each) => JSON.stringify(each))).size).toBe(1);
  return positions[0];
}

describe('names of nodes', () => {
  test('are those of Apache Curator', () => {
    expect(prefixOf(uuid(7)) + tagOf(readWrite, { mode: 'exclusive', permits: 1 })).toBe(`_c_${uuid(7)}-__WRIT__`);
    expect(prefixOf(uuid(7)) + tagOf(readWrite, { mode: 'shared', permits: Infinity })).toBe(`_c_${uuid(7)}-__READ__`);
    expect(prefixOf(uuid(7)) + tagOf(mutex, { mode: 'exclusive', permits: 1 })).toBe(`_c_${uuid(7)}-lock-`);
  });

  test('contain the number of permits', () => {
    expect(tagOf(readWrite, { mode: 'shared', permits: 3 })).toBe('p3-__READ__');
  });

  test.each([Infinity, 3])("do not exist for shared claims with curator: 'mutex' (%p permits)", (permits) => {
    expect(() => tagOf(mutex, { mode: 'shared', permits })).toThrow("Shared locks and permits need { curator: 're");
  });
});

describe('the position of a claim', () => {
  test('the only claim holds the lock', () => {
    expect(positionOfLast(write(0))).toBe('held');
    expect(positionOfLast(read(0))).toBe('held');
    const own = lock(1);
    expect(positionOf(own, [own], mutex)).toBe('held');
  });

  test('a writer waits for the claim right before it, be it a reader or a writer', () => {
    const nearest = write(7);
    expect(positionOfLast(read(3), nearest, write(12), write(9))).toEqual({ behind: nearest });
    const reader = read(8);
    expect(positionOfLast(write(3), reader, write(9))).toEqual({ behind: reader });
  });

  test('a reader waits for the last writer before it, not for readers', () => {
    const nearest = write(7);
    expect(positionOfLast(write(3), nearest, read(8), write(12), read(9))).toEqual({ behind: nearest });
    expect(positionOfLast(read(7), read(8), write(10), read(9))).toBe('held');
  });

  test('later claims do not matter', () => {
    expect(positionOfLast(write(5), write(4))).toBe('held');
    expect(positionOfLast(write(6), read(5, 1), read(4))).toBe('held');
  });

  test("with curator: 'mutex', each claim waits for the one right before it", () => {
    const [first, second, third] = [lock(8), lock(9), lock(10)];
    expect(positionOf(third, [second, third, first], mutex)).toEqual({ behind: second });
    expect(positionOf(first, [second, third, first], mutex)).toBe('held');
  });

  test('nodes without the usual prefix, as of old versions of Curator, count as well', () => {
    expect(positionOfLast('__WRIT__0000000003', write(4))).toEqual({ behind: '__WRIT__0000000003' });
    const own = lock(5);
    expect(positionOf(own, ['lock-0000000004', own], mutex)).toEqual({ behind: 'lock-0000000004' });
  });

  test('so do nodes of clients in other languages that write their ids without hyphens', () => {
    const own = lock(5);
    for (const id of ['_c_', ''].map((start) => `${start}${'0a'.repeat(16)}-`))
      expect(positionOf(own, [`${id}lock-0000000004`, own], mutex)).toEqual({ behind: `${id}lock-0000000004` });
  });
});

describe('permits', () => {
  test('are granted until none is free', () => {
    expect(positionOfLast(read(1, 2), read(2, 2))).toBe('held');
    expect(positionOfLast(read(1, 2), read(2, 2), read(3, 2))).toBe('noPermit');
  });

  test('the smallest number among earlier claims counts', () => {
    expect(positionOfLast(read(1, 2), read(2, 9), read(3, 9))).toBe('noPermit');
    expect(positionOfLast(read(1, 2), read(2), read(3))).toBe('noPermit');
    expect(positionOfLast(read(1), read(2), read(3, 2))).toBe('noPermit');
    expect(positionOfLast(read(1, 3), read(2, 9), read(3, 9))).toBe('held');
  });

  test('the number of a later claim does not count', () => {
    expect(positionOfLast(read(1), read(9, 1), read(2))).toBe('held');
  });

  test('a claim with permits waits for an earlier writer first', () => {
    const writer = write(1);
    expect(positionOfLast(writer, read(2, 1), read(3, 1))).toEqual({ behind: writer });
  });
});

describe('sequence numbers', () => {
  test('are unique only below the maximum of the counter', () => {
    const numbers = [0, 2_147_483_646, 2_147_483_647, -2_147_483_648, -1];
    expect(numbers.filter((number) => hasUniqueNumber(write(number), readWrite))).toEqual([0, 2_147_483_646]);
  });

  test.each([
    ['from the greatest to the smallest', 2_147_483_647, -2_147_483_648],
    ['from eleven characters to ten', -1_000_000_000, -999_999_999],
    ['from zero to below zero', 0, -1],
    ['with a gap around the overflow', 2_147_483_600, -2_147_483_600],
    ['when they get longer', 999_999_999, 1_000_000_000],
  ])('keep their order %s', (_, before, after) => {
    const first = write(before);
    expect(positionOfLast(write(after), first)).toBe('held');
    expect(positionOfLast(first, write(after))).toEqual({ behind: first });
    expect(positionOfLast(read(before, 1), read(after, 1))).toBe('noPermit');
  });

  test("keep their order with curator: 'mutex', where a hyphen stands before the minus sign", () => {
    const numbers = [0, 1, 2_147_483_647, -2_147_483_648, -999_999_999, -1];
    for (const [i, number] of numbers.slice(1).entries()) {
      const [before, own] = [lock(numbers[i]!), lock(number)];
      expect(positionOf(own, [own, before], mutex)).toEqual({ behind: before });
      expect(positionOf(before, [own, before], mutex)).toBe('held');
    }
  });
});

describe('nodes of another recipe', () => {
  const ENDING_ALIKE = ['block-0000000001', 'my-lock-0000000001', 'x__READ__0000000001', 'p__WRIT__0000000001'];
  const OTHERS = [
    'foo',
    'foo0000000001',
    '__READ__',
    '__WRIT__000000001',
    `${'a'.repeat(32)}__lock__0000000001`,
    ...ENDING_ALIKE,
  ];

  test('are no locks for operators', () => {
    expect(contendersIn(OTHERS)).toEqual({ holders: [], waiters: 0 });
  });

  test.each([...OTHERS, lock(1), '__READ__0000000001-x'])('%s is refused beside a writer', (name) => {
    const own = write(2);
    const look = (): unknown => positionOf(own, [own, name], readWrite);
    expect(look).toThrow(
      `has a child "${name}", but the "curator" recipe "readWrite" only supports "…__WRIT__0000000001" and "…__R`,
    );
    expect(look).toThrow(expect.objectContaining({ name: 'LockConfigError' }));
  });

  test.each([...OTHERS, write(1), read(1), read(1, 3)])('%s is refused beside a mutex', (name) => {
    const own = lock(2);
    expect(() => positionOf(own, [name, own], mutex)).toThrow(
      `child "${name}", but the "curator" recipe "mutex" only supports "…lock-0000000001".`,
    );
  });

  test('are refused wherever they stand in the queue', () => {
    const own = write(2);
    expect(() => positionOf(own, [own, lock(9)], readWrite)).toThrow('has a child');
  });
});

describe('the own node of a claim', () => {
  test('is absent if it is not among the children, or has no name yet', () => {
    expect(positionOf(write(1), [write(2)], readWrite)).toBe('absent');
    expect(positionOf(undefined, [write(2)], readWrite)).toBe('absent');
    expect(positionOf(write(1), [], readWrite)).toBe('absent');
  });

  test('may be one of several, which are sorted by age', () => {
    const [id, other] = [uuid(1_000), uuid(1_001)];
    const own = [2_147_483_646, 2_147_483_647, -2_147_483_648, -2_147_483_600].map(
      (n) => `${prefixOf(id)}__WRIT__${digits(n)}`,
    );
    const names = [own[2]!, `${prefixOf(other)}__WRIT__0000000001`, own[0]!, own[3]!, own[1]!];
    expect(namesOf(id, names, readWrite)).toEqual(own);
    expect(namesOf(uuid(1_002), names, readWrite)).toEqual([]);
  });

  test('is recognised by the whole id only', () => {
    const name = `${prefixOf(uuid(1_000))}__WRIT__0000000001`;
    expect(namesOf(uuid(1_000).slice(0, -1), [name], readWrite)).toEqual([]);
    expect(namesOf(uuid(1_000), [name], readWrite)).toEqual([name]);
  });
});
