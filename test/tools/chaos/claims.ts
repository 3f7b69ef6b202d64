import type { Disturbance, Section } from './history';
import type { Interval } from './intervals';

/** The interval in which a holder was entitled to rely on its lock on one key. */
export interface Claim extends Interval {
  readonly key: string;
  readonly section: Section;
  /** The fencing token, or `undefined` if the backend has no tokens. */
  readonly token: bigint | undefined;
}

/**
 * When a store frees the locks of a dead process:
 * - `'in time'`: when their ttl expires
 * - `'at its end'`: when the store detects that the process has exited
 * - `'at once'`: when the connection closes, which can also happen to a live process
 */
export type Frees = 'in time' | 'at its end' | 'at once';

/** Returns the claims on each key, sorted by start time. */
export function claimsOf(
  sections: readonly Section[],
  disturbances: readonly Disturbance[],
  frees: Frees,
): ReadonlyMap<string, Claim[]> {
  const killed = new Map(
    disturbances.flatMap(({ kind, member, from }) => (kind === 'kill' && member ? [[member, from] as const] : [])),
  );
  const claims = new Map<string, Claim[]>();
  for (const section of sections) {
    const first = section.held[0];
    if (!first) continue;
    const to = endOf(section, frees, killed.get(section.asked.member));
    section.asked.keys.forEach((key, i) => {
      const token = first.tokens[i];
      const claim = { key, section, from: first.at, to, token: token === undefined ? undefined : BigInt(token) };
      if (!claims.has(key)) claims.set(key, []);
      claims.get(key)!.push(claim);
    });
  }
  for (const list of claims.values()) list.sort((a, b) => a.from - b.from);
  return claims;
}

/**
 * Returns when a claim ends. A released lock ends at its release. An expired lock ends at its last reported deadline, even if its process
 * was paused or dead. A lock that the backend reported lost earlier, or that is lost with its connection, ends when `held` was last true.
 */
function endOf({ held, over }: Section, frees: Frees, killedAt = Infinity): number {
  const promised = Math.max(...held.map(({ until }) => until));
  const ends = frees === 'in time' ? [promised] : [promised, killedAt];
  if (!over) return Math.min(...ends);
  const wasGivenBack = over.lost === undefined;
  const ranOut = frees !== 'at once' && (over.lost === 'expired' || over.lost === 'shutdown');
  return wasGivenBack || ranOut ? Math.min(over.at, promised) : held.at(-1)!.at;
}
