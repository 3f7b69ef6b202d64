import type { HeldInterval } from './worker.fixture';

/**
 * Asserts that no exclusive holder overlapped another holder, that at most `permits` shared holders overlapped, and that each fencing token
 * exceeds those of all earlier exclusive holders.
 */
export function checkExclusion(intervals: readonly HeldInterval[], permits: number): void {
  const inside = new Set<HeldInterval>();
  const events = intervals.flatMap((interval) => [
    { at: BigInt(interval.from), interval, isStart: true },
    { at: BigInt(interval.to), interval, isStart: false },
  ]);
  events.sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : Number(a.isStart) - Number(b.isStart)));
  let newest = 0n;
  for (const { interval, isStart } of events) {
    if (!isStart) {
      inside.delete(interval);
      continue;
    }
    inside.add(interval);
    const shared = [...inside].filter((each) => each.shared).length;
    expect(inside.size === 1 || shared === inside.size).toBe(true);
    expect(shared).toBeLessThanOrEqual(permits);
    expect(BigInt(interval.token)).toBeGreaterThan(newest);
    if (!interval.shared) newest = BigInt(interval.token);
  }
}
