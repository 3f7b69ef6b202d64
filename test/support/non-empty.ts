/** Returns the list. Use it where a test finds its subjects by a pattern or a filter, so that the test cannot pass on an empty list. */
export function nonEmpty<T extends readonly unknown[]>(list: T, what: string): T {
  if (list.length === 0) throw new Error(`Expected to find ${what}, found none. Update the test's pattern or filter.`);
  return list;
}
