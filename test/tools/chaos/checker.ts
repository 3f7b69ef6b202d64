// Distinguishes violations from the expected effects of faults. The checker compares the intervals in which holders
// were entitled to rely on their locks (claims.ts). Whenever `held` is true, a process records the time just before the
// check and the deadline from `remainingTime()`. No other process may hold the lock before that deadline, even if the
// holder is paused or dead. claims.ts lists what ends an interval earlier, such as a release. "No overlap" is therefore
// stronger than "no two processes ran the locked code at once".
//
// Unavoidable overlaps are counted, and the holders' updates are still checked. A stall counts as a fault (stalls.ts).
// Clock faults move only one process's wall clock, and the records use the monotonic clock.
//
// checker.test.ts violates each guarantee in a recorded history, and broken-backends.test.ts runs faulty backends.
import { claimsOf, type Frees } from './claims';
import { type Overlap, overlapsAmong, regressionsAmong } from './exclusion';
import type { Disturbance, Section } from './history';
import { type Interval, length, overlaps } from './intervals';
import { median, pausesOf } from './pauses';
import { mayMissRestoring } from './restoring';
import { STALL } from './stalls';
import {
  affecting,
  withAftereffects,
  lateness,
  releaseDelay,
  longestIdle,
  turnsOf,
  starvedMembers,
} from './wait-analysis';

/** The guarantees of a deployment, which the checker verifies. */
export interface Promises {
  /** How long a lock stays in the store after its holder has died, in ms. */
  readonly ttl: number;
  /** When the store frees the locks of a dead process. Default: `'in time'`. */
  readonly frees?: Frees;
  /** Whether holders exclude each other. False for optimistic locks. Default: true. */
  readonly excludes?: boolean;
  /** Whether waiters get the lock in the order of arrival. Default: true. */
  readonly isFair?: boolean;
  /** Faults after which the store may have lost its locks. The resulting overlaps are counted, but are not violations. */
  readonly losesDataAfter?: readonly string[];
  /** Whether processes restore their locks after such a fault, so that only those in `mayMissRestoring` may overlap. */
  readonly restoresLocks?: boolean;
  /** How long such a fault may delay a call beyond its deadline, in ms. Default: 0. */
  readonly delayAfterDataLoss?: number;
}

/** The statistics of a run. `violations` lists the broken guarantees. */
export interface Verdict {
  /** How many critical sections got their locks. */
  readonly sections: number;
  /** How often callers got each error, by error name. */
  readonly errors: Readonly<Record<string, number>>;
  /** How many overlaps violated a guarantee. */
  readonly overlaps: number;
  /** How many overlaps resulted from a known limitation of the store. */
  readonly knownOverlaps: number;
  /** The duration of the longest overlap that resulted from a known limitation of the store, in ms. */
  readonly longestKnownOverlap: number;
  /** How many fencing tokens were out of order because of a known limitation of the store. */
  readonly knownRegressions: number;
  /** The longest time that a lock was free while a caller waited for it, in ms. */
  readonly longestIdle: number;
  /** The median time without any grant after a server fault, in ms. */
  readonly usualPause: number;
  readonly longestPause: number;
  /** The longest delay of a call's result after its deadline, in ms. */
  readonly latest: number;
  /** The highest number of times that a single process overtook one waiter. `waits` is the number of waits that could be checked. */
  readonly mostPasses: number;
  readonly waits: number;
  readonly violations: readonly string[];
}

/** The errors that callers may get. */
const EXPECTED_ERRORS = [
  'LockTimeoutError',
  'LockUnavailableError',
  'LockLostError',
  'LockConflictError',
  'LockTransactionError',
  'AbortError',
  'BodyError',
];

/** How long a fault may have effects after it ends, in ms: clients reconnect, and servers elect a leader. */
const GRACE = 6_000;
/** The tolerance that time limits allow for a busy machine, in ms. */
const SLACK = 5_000;
/**
 * How long a lock may stay free while a caller waits, in ms. The check adds one ttl, because a grant whose reply was lost must expire
 * first.
 */
const MAX_IDLE = 3_000;
/** How long a holder that has lost its connection may take to notice the loss, in ms, counted from when the next holder gets the lock. */
const DETECTION_DELAY = 1_000;
/** A member counts as starved if it makes this many calls outside faults and never gets a lock. */
const STARVATION_CALLS = 20;
/** How often one process may overtake a waiter. More than once, because a process that takes its turn may already be queued for another. */
const MAX_PASSES = 2;

export function check(sections: readonly Section[], disturbances: readonly Disturbance[], promises: Promises): Verdict {
  const { ttl, frees = 'in time', excludes = true, isFair = true } = promises;
  const claims = claimsOf(sections, disturbances, frees);
  const violations: string[] = [];

  const extended = withAftereffects(disturbances, ttl, GRACE);

  const found = excludes ? [...claims.values()].flatMap(overlapsAmong) : [];
  const history = { sections, disturbances, ttl, dataLosses: dataLossesAmong(disturbances, promises) };
  const known = found.filter((overlap) => {
    if (promises.restoresLocks) return mayMissRestoring(overlap, history);
    return mayOverlap(overlap, disturbances, extended, promises);
  });
  const broken = found.filter((overlap) => !known.includes(overlap));
  violations.push(...broken.map(textOf));

  let knownRegressions = 0;
  for (const [key, list] of claims) {
    const tokenless = list.find(({ token }) => token === undefined);
    if (excludes && tokenless) violations.push(`${key}: ${tokenless.section.asked.id} got no fencing token`);

    for (const claim of excludes ? regressionsAmong(list) : []) {
      // After data loss, a token that is out of order is no violation: two servers may grant locks, and their replies may arrive in any
      // order.
      if (mayHaveLostData(claim.from, claim.from, disturbances, promises)) knownRegressions++;
      else
        violations.push(`${key}: ${claim.section.asked.id} got the token ${claim.token}, not greater than all before`);
    }
  }

  let latest = 0;
  for (const section of sections) {
    const late = lateness(section, disturbances);
    const isDelayed = mayHaveLostData(section.asked.at, section.asked.deadline, disturbances, promises);
    const delay = isDelayed ? (promises.delayAfterDataLoss ?? 0) : 0;
    if (late > SLACK + delay) violations.push(`${section.asked.id} had no answer ${late} ms after its deadline`);
    else latest = Math.max(latest, late);
    const end = releaseDelay(section, disturbances);
    if (end > ttl + SLACK) violations.push(`${section.asked.id} did not come to its end ${end} ms after its stay`);
    const tooLong = heldFor(section) - (section.asked.maxHold ?? Infinity);
    if (tooLong > 0) violations.push(`${section.asked.id} said held ${tooLong} ms after its maxHold`);
    if (isUnexplainedLoss(section, disturbances, extended, promises)) {
      const how = section.over!.lost ?? 'at its release';
      violations.push(`${section.asked.id} was told that it has lost its lock (${how}), for no reason`);
    }
  }
  for (const member of starvedMembers(sections, extended, STARVATION_CALLS))
    violations.push(`${member} never got a lock though nothing was wrong`);

  const errors: Record<string, number> = {};
  for (const { asked, answered } of sections) {
    const { error, message } = answered ?? {};
    if (error === undefined) continue;
    errors[error] = (errors[error] ?? 0) + 1;
    const isAbortWithoutSignal = error === 'AbortError' && asked.waits;
    if (!EXPECTED_ERRORS.includes(error) || isAbortWithoutSignal)
      violations.push(`${asked.id} was told: ${error}: ${message}`);
  }

  const idle = excludes ? longestIdle(sections, claims, extended) : 0;
  if (idle > ttl + MAX_IDLE) violations.push(`A lock was free for ${Math.round(idle)} ms while somebody waited for it`);
  const serverFaults = disturbances.filter(({ kind }) => kind !== STALL);
  const pauses = pausesOf(claims, serverFaults, GRACE);
  const turns = turnsOf(sections, claims, extended);
  if (isFair && turns.mostPasses > MAX_PASSES)
    violations.push(`A waiter was passed ${turns.mostPasses} times by the same process`);

  return {
    sections: sections.filter(({ held }) => held.length > 0).length,
    errors,
    overlaps: broken.length,
    knownOverlaps: known.length,
    knownRegressions,
    longestKnownOverlap: Math.max(0, ...known.map(({ lasted }) => lasted)),
    longestIdle: idle,
    usualPause: median(pauses),
    longestPause: Math.max(0, ...pauses),
    latest,
    ...turns,
    violations,
  };
}

/**
 * Returns whether a known limitation explains the overlap. Either the store may have lost the first lock, or a fault
 * has closed the connection that held the lock, and the holder notices that shortly after the next holder has started.
 */
function mayOverlap(
  { first, second }: Overlap,
  disturbances: readonly Disturbance[],
  extended: readonly Disturbance[],
  promises: Promises,
): boolean {
  const { asked, over, answered } = first.section;
  // Treat a failed critical section as having lost its lock: a statement or the COMMIT may fail just before the lock reports the loss.
  const isDone = over?.lost === undefined && (answered === undefined || answered.outcome === 'done');
  if (promises.frees === 'at once' && !isDone) {
    const { member } = asked;
    // Require a fault, because the second holder may itself have made the first holder fail.
    if (!wasDisturbed(member, extended, { from: first.from, to: second.from })) return false;

    const own = disturbances.filter((each) => each.member === member && overlaps(each, first));
    return first.to - second.from <= DETECTION_DELAY + length(own);
  }
  return mayHaveLostData(first.from, second.from, disturbances, promises);
}

/** Returns whether a disturbance of the member or of the servers overlaps the interval. */
function wasDisturbed(member: string, disturbances: readonly Disturbance[], interval: Interval): boolean {
  return affecting(member, disturbances).some((each) => overlaps(each, interval));
}

/** Returns whether the store may have lost data between the two times. */
function mayHaveLostData(
  before: number,
  after: number,
  disturbances: readonly Disturbance[],
  promises: Promises,
): boolean {
  return dataLossesAmong(disturbances, promises).some(({ from, to }) => from < after && to + GRACE > before);
}

function dataLossesAmong(disturbances: readonly Disturbance[], { losesDataAfter = [] }: Promises): Disturbance[] {
  return disturbances.filter(({ kind }) => losesDataAfter.includes(kind));
}

function heldFor({ held }: Section): number {
  return held.length === 0 ? 0 : held.at(-1)!.at - held[0]!.at;
}

/**
 * Returns whether a lock was reported lost without a cause. A lease may be lost early only if the store has lost data, and may expire only
 * if a fault prevented its renewal.
 */
function isUnexplainedLoss(
  { asked, held, over, answered }: Section,
  disturbances: readonly Disturbance[],
  extended: readonly Disturbance[],
  promises: Promises,
): boolean {
  const first = held[0];
  if (!first || !over || promises.frees === 'at once') return false;

  const isUndisturbedUntil = (to: number): boolean => !wasDisturbed(asked.member, extended, { from: first.at, to });
  const hasKeptData = !mayHaveLostData(first.at, over.at, disturbances, promises);
  const isEarly = over.at < held.at(-1)!.until;

  switch (over.lost) {
    case undefined:
      // The release may still report a loss, and `maxHold` may elapse just before the release.
      return answered?.error === 'LockLostError' && asked.maxHold === undefined && isUndisturbedUntil(answered.at);
    case 'expired':
      return isUndisturbedUntil(over.at);
    case 'session':
      return isEarly ? hasKeptData : isUndisturbedUntil(over.at);
    case 'stolen':
      return hasKeptData;
    case 'maxHold':
      return asked.maxHold === undefined;
    default:
      return true;
  }
}

function textOf({ first, second, lasted }: Overlap): string {
  const [a, b] = [first, second].map(({ section: { asked, over }, from, to }) => {
    const how = `${asked.shared ? 'shared' : 'exclusive'}, ${over ? (over.lost ?? 'given back') : 'not over'}`;
    return `${asked.id} (${how}, from ${from.toFixed(1)} to ${to.toFixed(1)})`;
  });
  return `${first.key}: ${a} and ${b} held it at once for ${lasted.toFixed(1)} ms`;
}
