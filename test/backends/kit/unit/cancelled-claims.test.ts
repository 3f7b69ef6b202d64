// A cancelled claim is released repeatedly, because a delayed request may still acquire its lock.
import { Releases } from '../../../../lib/backends/kit/lease/releases';
import type { LeaseRows } from '../../../../lib/backends/kit/lease/rows';
import type { SharedHolders } from '../../../../lib/backends/kit/lease/shared-holders';
import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import { FakeClock } from '../../../../lib/testing';

/**
 * Cancels `count` claims for 20 s, and resolves with the times of the first claim's releases, in seconds.
 *
 * @param answer - returns whether a claim holds its lock at a time, or throws if the database is unavailable
 */
async function attemptsOf(count: number, answer: (seconds: number) => boolean): Promise<number[]> {
  const clock = new FakeClock();
  const start = clock.now();
  const times: number[] = [];
  const release = async ({ row }: RowClaim): Promise<boolean> => {
    const seconds = (clock.now() - start) / 1_000;
    if (row === '0') times.push(seconds);
    return answer(seconds);
  };

  const releases = new Releases({ context: { clock }, release } as unknown as LeaseRows, {} as SharedHolders);
  for (let i = 0; i < count; i++) releases.cancel({ row: String(i) } as RowClaim, start + 20_000);
  await clock.advance(60_000);
  return times;
}

test('a few claims are released twice per second', async () => {
  expect(await attemptsOf(20, () => false)).toHaveLength(40);
});

test('the attempts for many claims become rarer', async () => {
  expect(await attemptsOf(21, () => false)).toEqual([0, 0.5, 1, 2, 4, 8, 16]);
});

test('many claims are released as soon as an outage ends', async () => {
  const times = await attemptsOf(21, (seconds) => {
    if (seconds < 9) throw new Error('ECONNREFUSED');
    return true;
  });
  expect(times.at(-1)).toBe(9);
});
