import type { Claim } from './claims';
import type { Disturbance, Section } from './history';
import { type Interval, length, longest, overlaps, without } from './intervals';
import { STALL } from './stalls';

/** The faults during which a process does not run, so it can neither send nor receive replies. */
const STALL_KINDS = ['stop', 'block', STALL];

/** Returns how long after its deadline a section got its lock or its error, in ms. Excludes the stalls of its process. */
export function lateness(section: Section, disturbances: readonly Disturbance[]): number {
  const { asked, held, answered } = section;
  const at = held[0]?.at ?? answered?.at ?? killedAt(asked.member, disturbances);
  return at - asked.deadline - stalledTime(asked.member, disturbances, { from: asked.at, to: at });
}

/** Returns the time from the end of a critical section until its call returned, in ms. Excludes the stalls of its process. */
export function releaseDelay({ asked, over, answered }: Section, disturbances: readonly Disturbance[]): number {
  if (!over) return 0;
  const to = answered?.at ?? killedAt(asked.member, disturbances);
  return to - over.at - stalledTime(asked.member, disturbances, { from: over.at, to });
}

function killedAt(name: string, disturbances: readonly Disturbance[]): number {
  return disturbances.find(({ kind, member }) => kind === 'kill' && member === name)?.from ?? Infinity;
}

function stalledTime(name: string, disturbances: readonly Disturbance[], { from, to }: Interval): number {
  const own = disturbances.filter(({ kind, member }) => member === name && STALL_KINDS.includes(kind));
  return length(own.map((each) => ({ from: Math.max(each.from, from), to: Math.min(each.to, to) })));
}

/**
 * Extends each disturbance by the time for which it may still have effects. A kill lasts until the process's locks have expired.
 *
 * @param grace - how long a fault may have effects after it ends, in ms
 */
export function withAftereffects(disturbances: readonly Disturbance[], ttl: number, grace: number): Disturbance[] {
  return disturbances.map((each) => ({ ...each, to: (each.to === Infinity ? each.from + ttl : each.to) + grace }));
}

/** Returns the disturbances that affect a member: its own, and those of the servers. */
export function affecting(name: string, disturbances: readonly Disturbance[]): Disturbance[] {
  return disturbances.filter(({ member }) => member === undefined || member === name);
}

/** Returns the members that never got a lock, although they made at least `minCalls` calls that no disturbance affected. */
export function starvedMembers(
  sections: readonly Section[],
  known: readonly Disturbance[],
  minCalls: number,
): string[] {
  const counts = new Map<string, { asked: number; got: number }>();
  for (const { asked, held, answered } of sections) {
    if (!answered) continue;
    const wait = { from: asked.at, to: answered.at };
    if (affecting(asked.member, known).some((each) => overlaps(each, wait))) continue;
    const count = counts.get(asked.member) ?? { asked: 0, got: 0 };
    counts.set(asked.member, count);
    count.asked++;
    if (held.length > 0) count.got++;
  }
  return [...counts].flatMap(([member, { asked, got }]) => (asked >= minCalls && got === 0 ? [member] : []));
}

/** Returns the interval in which a section waited, or `undefined` unless it waited for exactly one key. */
function waitOf({ asked, held, answered }: Section): Interval | undefined {
  if (!asked.waits || asked.keys.length !== 1) return undefined;
  const to = held[0]?.at ?? answered?.at;
  return to === undefined ? undefined : { from: asked.at, to };
}

/**
 * Returns the longest time that a lock was free while an undisturbed caller waited for it, in ms. A lock does not count as free during a
 * multi-key call, which may already hold it.
 */
export function longestIdle(
  sections: readonly Section[],
  claims: ReadonlyMap<string, readonly Claim[]>,
  known: readonly Disturbance[],
): number {
  const several = sections.flatMap(({ asked: { keys, at }, held, answered }) =>
    keys.length > 1 ? [{ keys, from: at, to: held[0]?.at ?? answered?.at ?? Infinity }] : [],
  );
  const askedKeys = new Set(sections.flatMap(({ asked }) => asked.keys));
  const idle = [...askedKeys].map((key) => {
    const taken = claims.get(key) ?? [];
    const waits = sections.flatMap((section) => {
      const wait = section.asked.keys[0] === key ? waitOf(section) : undefined;
      return wait ? without([wait], affecting(section.asked.member, known)) : [];
    });
    const maybeTaken = several.filter(({ keys }) => keys.includes(key));
    return longest(without(waits, [...taken, ...maybeTaken]));
  });
  return Math.max(0, ...idle);
}

/** The number of waits that could be checked, and the highest number of times that a single process overtook one waiter. */
export interface Turns {
  readonly waits: number;
  readonly mostPasses: number;
}

/**
 * Counts how often the same other process overtook the first waiter of a process. Only fault-free waits count, because an
 * unresponsive waiter may be skipped.
 */
export function turnsOf(
  sections: readonly Section[],
  claims: ReadonlyMap<string, readonly Claim[]>,
  known: readonly Disturbance[],
): Turns {
  const counts = sections.flatMap((section) => {
    const wait = waitOf(section);
    const [key] = section.asked.keys;
    if (!wait || section.asked.shared || !section.held[0] || wait.to - wait.from <= ENQUEUE_DELAY) return [];
    return known.some((each) => overlaps(each, wait)) ? [] : [passes(section, wait, claims.get(key!)!)];
  });
  return { waits: counts.length, mostPasses: Math.max(0, ...counts) };
}

/** How long a lock request may take to reach the store's queue of waiters, in ms. */
const ENQUEUE_DELAY = 250;

function passes({ asked }: Section, { from, to }: Interval, claims: readonly Claim[]): number {
  const before = claims.filter((claim) => claim.from > from + ENQUEUE_DELAY && claim.from < to);
  // Count only the turns after the last turn of the waiter's own process, because the waiter may have been queued behind local callers.
  const own = before.filter(({ section }) => section.asked.member === asked.member).at(-1);
  const others = before.filter((claim) => !own || claim.from > own.to + ENQUEUE_DELAY);
  return Math.max(0, ...countTurns(others).values());
}

/**
 * Counts the turns of each process. Its consecutive sections count once. So do its shared sections that have waited together, because
 * they run concurrently with those of other processes, and start in any order.
 */
function countTurns(claims: readonly Claim[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  const sharedTurnStarts = new Map<string, number>();

  for (const [i, { section, from }] of claims.entries()) {
    const { member, shared, at } = section.asked;
    if (!shared) sharedTurnStarts.clear();

    const isConsecutive = claims[i - 1]?.section.asked.member === member;
    const hasWaitedTogether = at < (sharedTurnStarts.get(member) ?? -Infinity);
    if (isConsecutive || hasWaitedTogether) continue;

    counts.set(member, (counts.get(member) ?? 0) + 1);
    if (shared) sharedTurnStarts.set(member, from);
  }
  return counts;
}
