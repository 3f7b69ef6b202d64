/** For how long a turn admits new callers at most, and the wait that halves this time, in ms. */
const ADMISSION = { longest: 1_500, halvedAfter: 600 };

/**
 * Returns for how many ms a contended lease also serves new callers of this process, which overtake other processes.
 *
 * The first caller's wait shows how long a round through all processes takes: the longer the round, the shorter the
 * turn. The turn does not depend on `waitTimeout`, or processes with a short one would lose their share to the others.
 * It lasts at least one round trip, since the lock is unused for that long whenever it passes to another process.
 *
 * @param waited - how long the first caller of the turn has waited, in ms
 * @param roundTrip - the duration of one request to the store, in ms, or 0 if it is unknown
 */
export function admissionTime(waited: number, roundTrip: number): number {
  const fairTime = ADMISSION.longest / 2 ** (waited / ADMISSION.halvedAfter);
  return Math.max(fairTime, roundTrip);
}
