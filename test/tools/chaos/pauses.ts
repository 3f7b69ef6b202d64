import type { Claim } from './claims';
import type { Disturbance } from './history';

/** Returns the longest time between two grants around each server fault, in ms. */
export function pausesOf(
  claims: ReadonlyMap<string, readonly Claim[]>,
  disturbances: readonly Disturbance[],
  grace: number,
): number[] {
  const grants = [...claims.values()]
    .flat()
    .map(({ from }) => from)
    .sort((a, b) => a - b);
  return disturbances.flatMap(({ member, from, to }) => {
    if (member !== undefined) return [];
    const gaps = grants.flatMap((grant, i) => {
      const before = grants[i - 1];
      return before !== undefined && grant > from && before < to + grace ? [grant - before] : [];
    });
    return gaps.length > 0 ? [Math.max(...gaps)] : [];
  });
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? 0;
}
