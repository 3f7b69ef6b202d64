import { type Indexed, IndexedSet } from '../../lib/core/runtime/indexed-set';

class Thing implements Indexed {
  setIndex = -1;
}

describe('IndexedSet', () => {
  const things = Array.from({ length: 5 }, () => new Thing());
  const [a, b, c, d, e] = things as [Thing, Thing, Thing, Thing, Thing];
  let bag: IndexedSet<Thing>;
  beforeEach(() => {
    bag = new IndexedSet();
    for (const thing of things) {
      thing.setIndex = -1;
      bag.add(thing);
    }
  });

  const inside = (): boolean[] => things.map((thing) => bag.has(thing));

  it('contains an item once, even if it is added twice', () => {
    bag.add(c);
    expect(bag.size).toBe(5);
    expect(new Set(bag)).toEqual(new Set(things));
    expect([...bag]).toHaveLength(5);
  });

  it.each([
    ['first', 0],
    ['middle', 2],
    ['last', 4],
  ])('delete removes the %s item, and no other', (_, i) => {
    bag.delete(things[i]!);
    bag.delete(things[i]!);
    expect(inside()).toEqual(things.map((__, n) => n !== i));
    expect(bag.size).toBe(4);
    bag.add(things[i]!);
    expect(inside()).toEqual([true, true, true, true, true]);
  });

  it('neither contains nor deletes items of another set, or of none', () => {
    const other = new IndexedSet<Thing>();
    const stranger = new Thing();
    expect(bag.has(stranger)).toBe(false);
    other.add(stranger);
    expect(bag.has(stranger)).toBe(false);
    bag.delete(stranger);
    expect(bag.size).toBe(5);
    expect(other.has(stranger)).toBe(true);
  });

  it('iteration skips items that are deleted or added meanwhile', () => {
    const seen: Thing[] = [];
    for (const thing of bag) {
      seen.push(thing);
      if (thing === b) for (const gone of [a, d]) bag.delete(gone);
      if (thing === c) bag.add(new Thing());
    }
    expect(seen).toEqual([a, b, c, e]);
    expect(bag.size).toBe(4);
  });

  it('clear removes all items', () => {
    bag.clear();
    expect([...bag]).toEqual([]);
    expect(inside()).toEqual([false, false, false, false, false]);
  });
});
