import type { HeldInterval } from './member.fixture';

/** The first things that are wrong with sections on one key, with the history that proves it: two at once, or a token that went back. */
export function violationsOf(stays: readonly HeldInterval[]): string[] {
  const inOrder = [...stays].sort((a, b) => (BigInt(a.from) < BigInt(b.from) ? -1 : 1));
  const begin = BigInt(inOrder[0]?.from ?? 0);
  const ms = (at: string): string => (Number(BigInt(at) - begin) / 1e6).toFixed(3);
  const lineOf = ({ member, mode, permits, token, from, to }: HeldInterval): string =>
    `  ${ms(from)} to ${ms(to)} ms, ${mode}${permits ? ` of ${permits}` : ''}, token ${token}, ${member}`;
  const violations: string[] = [];
  let inside: HeldInterval[] = [];
  let newest = -1n;
  for (const [i, stay] of inOrder.entries()) {
    inside = inside.filter(({ to }) => BigInt(to) > BigInt(stay.from));
    const limit = Math.min(
      ...[...inside, stay].map(({ mode, permits = Infinity }) => (mode === 'exclusive' ? 1 : permits)),
    );
    inside.push(stay);
    const isOld = BigInt(stay.token) <= newest;
    if (stay.mode === 'exclusive') newest = BigInt(stay.token);
    if (inside.length <= limit && !isOld) continue;
    const history = inOrder.slice(Math.max(0, i - 5), i + 1).map(lineOf);
    violations.push([isOld ? 'The fencing token went back:' : `${inside.length} at once:`, ...history].join('\n'));
  }
  return violations.slice(0, 3);
}
