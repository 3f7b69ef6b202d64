import { spawnSync } from 'node:child_process';
import { check, crashesIn, type Verdict } from './check';
import type { Line, RunDisturbance } from './history';

const TTL = 3_000;

/** Returns one line per 20 ms, as work.fixture.ts writes them. */
function work(run: string, from: number, to: number, heard?: string): Line[] {
  const times = Array.from({ length: (to - from) / 20 + 1 }, (_, i) => from + i * 20);
  return [{ at: from, run, key: 'k', ...(heard && { heard }) }, ...times.map((at) => ({ at, run, key: 'k' }))];
}

const verdictOn = (lines: readonly Line[], kind = 'SIGTERM', from = 0, to = from): Verdict => {
  const disturbance: RunDisturbance = { kind, member: 'A1', key: 'k', from, to };
  return check(lines, [disturbance], TTL);
};

test('programs of two runs must not work at once', () => {
  const next = work('B1', 2_000, 4_000);
  expect(verdictOn([...work('A1', 0, 1_900), ...next])).toEqual({ runs: 2, overlaps: 0, allowed: 0, violations: [] });
  const { overlaps, violations } = verdictOn([...work('A1', 100, 2_300), ...next]);
  expect(overlaps).toBe(1);
  expect(violations).toEqual([
    'A1 and B1 both worked under "k" from 1.90 s, for 301 ms (A1: SIGTERM at -0.10 s until -0.10 s)',
  ]);
  const other = next.map((line) => ({ ...line, key: 'other' }));
  expect(verdictOn([...work('A1', 100, 2_300), ...other]).overlaps).toBe(0);
});

test('a program does not work while it is stopped, but must not go on beside another', () => {
  const stopped = work('A1', 0, 1_000);
  const next = work('B1', 2_000, 4_000);
  expect(verdictOn([...stopped, ...work('A1', 4_100, 4_200), ...next]).overlaps).toBe(0);
  expect(verdictOn([...stopped, ...work('A1', 3_900, 3_900), ...next]).overlaps).toBe(1);
});

test('a command may go on for ten seconds after its lock was freed, and no longer', () => {
  const next = work('B1', 2_000, 20_000);
  expect(verdictOn([...work('A1', 0, 11_000), ...next], 'free', 1_500)).toMatchObject({ overlaps: 0, allowed: 1 });
  expect(verdictOn([...work('A1', 0, 15_000), ...next], 'free', 1_500)).toMatchObject({ overlaps: 1, allowed: 0 });
});

test('a force-release excuses no overlap before it, and none under another key', () => {
  const lines = [...work('A1', 0, 3_000), ...work('B1', 2_000, 4_000)];
  expect(verdictOn(lines, 'free', 2_500)).toMatchObject({ overlaps: 1, allowed: 0 });
  const others = lines.map((line) => ({ ...line, key: 'other' }));
  expect(verdictOn(others, 'free', 1_500)).toMatchObject({ overlaps: 1, allowed: 0 });
});

test('a test in which no program has worked fails', () => {
  expect(verdictOn([]).violations).toEqual(['No program has worked']);
});

test('an uncaught error in the output is a violation', () => {
  const { stderr } = spawnSync(process.execPath, ['--eval', 'throw new TypeError("planted")'], { encoding: 'utf8' });
  expect(crashesIn('A', stderr)).toEqual([expect.stringContaining('TypeError: planted')]);
  expect(crashesIn('A', 'nestlock: has the lock "a"\n')).toEqual([]);
});

test.each(['kill', 'stop', 'Ctrl+Z', 'cut', 'silence'])('a program must end within a ttl after %s', (kind) => {
  const late = [expect.stringContaining('A1 worked until 6.00 s, though its lock had ended')];
  expect(verdictOn(work('A1', 0, 6_000), kind, 500, Infinity).violations).toEqual(late);
  expect(verdictOn(work('A1', 0, 3_500), kind, 500, Infinity).violations).toEqual([]);
  expect(verdictOn(work('A1', 0, 6_000), kind, 500, 2_000).violations).toEqual([]);
  expect(verdictOn(work('A1', 600, 6_000), kind, 500, Infinity).violations).toEqual([]); // the run got its lock only after the fault began
});

test.each([
  ['SIGUSR1', 'SIGUSR1'],
  ['Ctrl+C', 'SIGINT'],
  ['close terminal', 'SIGHUP'],
])('a program must hear of %s', (kind, signal) => {
  const before = work('A1', 0, 500);
  const deaf = [expect.stringContaining(`and did not hear ${signal}`)];
  expect(verdictOn([...before, ...work('A1', 520, 5_000)], kind, 510).violations).toEqual(deaf);
  expect(verdictOn([...before, ...work('A1', 520, 5_000, signal)], kind, 510).violations).toEqual([]);
  expect(verdictOn([...before, ...work('A1', 520, 600)], kind, 510).violations).toEqual([]);
});

test('a program need not hear of a signal if its CLI is killed before it can forward the signal', () => {
  const signal: RunDisturbance = { kind: 'SIGALRM', member: 'A1', key: 'k', from: 500, to: 500 };
  const violationsAfterKill = (member: string, from: number): readonly string[] => {
    const kill: RunDisturbance = { kind: 'kill', member, key: 'k', from, to: Infinity };
    return check(work('A1', 0, 3_000), [signal, kill], TTL).violations;
  };

  expect(violationsAfterKill('A1', 510)).toEqual([]);
  expect(violationsAfterKill('A1', 2_600)).toHaveLength(1);
  expect(violationsAfterKill('B1', 510)).toHaveLength(1);
});
