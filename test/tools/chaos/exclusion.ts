import type { Claim } from './claims';

/** Two simultaneous claims, where one is exclusive or the shared claims exceed their permits. */
export interface Overlap {
  readonly first: Claim;
  readonly second: Claim;
  /** The duration of the overlap, in ms. */
  readonly lasted: number;
}

/** @param claims - the claims on one key, sorted by start time */
export function overlapsAmong(claims: readonly Claim[]): Overlap[] {
  const overlaps: Overlap[] = [];
  let inside: Claim[] = [];
  for (const second of claims) {
    inside = inside.filter(({ to }) => to > second.from);
    const { shared, permits = Infinity } = second.section.asked;
    const isFull = shared && inside.length >= permits;
    const rivals = inside.filter((first) => isFull || !(shared && first.section.asked.shared));
    for (const first of rivals) overlaps.push({ first, second, lasted: Math.min(first.to, second.to) - second.from });
    inside.push(second);
  }
  return overlaps;
}

/** Returns the claims whose fencing token is not greater than the token of an earlier exclusive claim. */
export function regressionsAmong(claims: readonly Claim[]): Claim[] {
  let newest = -1n;
  return claims.filter(({ token, section }) => {
    if (token === undefined) return false;
    const isGreater = token > newest;
    if (!section.asked.shared && isGreater) newest = token;
    return !isGreater;
  });
}
