import type { HeldInterval } from './member.fixture';

/** Returns the first three violations on one key, each with its history: too many holders, or a fencing token that did not increase. */
export function violationsOf(intervals: readonly HeldInterval[]): string[] {
  const inOrder = [...intervals].sort((a, b) => (BigInt(a.from) < BigInt(b.from) ? -1 : 1));
  const begin = BigInt(inOrder[0]?.from ?? 0);
  const ms = (at: string): string => (Number(BigInt(at) - begin) / 1e6).toFixed(3);
  const lineOf = ({ member, mode, permits, token, from, to }: HeldInterval): string =>
    `  ${ms(from)} to ${ms(to)} ms, ${mode}${permits ? ` of ${permits}` : ''}, token ${token}, ${member}`;
  const violations: string[] = [];
  let inside: HeldInterval[] = [];
  let newest = -1n;
  for (const [i, interval] of inOrder.entries()) {
    inside = inside.filter(({ to }) => BigInt(to) > BigInt(interval.from));
    const limit = Math.min(
      ...[...inside, interval].map(({ mode, permits = Infinity }) => (mode === 'exclusive' ? 1 : permits)),
    );
    inside.push(interval);
    const isOld = BigInt(interval.token) <= newest;
    if (interval.mode === 'exclusive') newest = BigInt(interval.token);
    if (inside.length <= limit && !isOld) continue;
    const history = inOrder.slice(Math.max(0, i - 5), i + 1).map(lineOf);
    violations.push([isOld ? 'The fencing token went back:' : `${inside.length} at once:`, ...history].join('\n'));
  }
  return violations.slice(0, 3);
}
