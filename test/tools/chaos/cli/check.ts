import { type Interval, length, overlaps as meet, without } from '../intervals';
import { type Line, SIGNALS, type RunDisturbance } from './history';

export interface Verdict {
  readonly runs: number;
  /** How often programs of two runs worked under the same key at once. */
  readonly overlaps: number;
  /** How many overlaps are allowed because an operator had force-released the lock. */
  readonly allowed: number;
  readonly violations: readonly string[];
}

/** An interval in which the program of a run worked without interruption. */
interface Work extends Interval {
  readonly run: string;
  readonly key: string;
}

/** The intervals in which two runs worked under the same key at once. */
interface Overlap {
  readonly key: string;
  readonly pair: readonly string[];
  readonly times: Interval[];
}

/** A program that writes nothing for longer than this counts as paused, in ms. */
const BREAK = 300;
/** The delay that a busy machine may cause, in ms. This tolerance permits two runs to overlap only after a force-release. */
const LATE = 2_000;
/** How long a command may continue after an operator has force-released its lock, in ms. */
const AFTER_FREE = 10_000 + LATE;
/** How many characters of the output before a crash are shown. */
const CRASH_REPORT_LENGTH = 1_500;
/** The faults that make the lock expire if they last longer than the ttl. */
const OUTAGES = ['kill', 'stop', 'Ctrl+Z', 'cut', 'silence'];
/** The signal that a program must receive after each fault. */
const EXPECTED_SIGNALS = new Map<string, string>([
  ...SIGNALS.map((name) => [name, name] as const),
  ['Ctrl+C', 'SIGINT'],
  ['close terminal', 'SIGHUP'],
]);

/** @param lines - in chronological order within each run */
export function check(lines: readonly Line[], disturbances: readonly RunDisturbance[], ttl: number): Verdict {
  const runs = new Map<string, Line[]>();
  for (const line of lines) {
    if (!runs.has(line.run)) runs.set(line.run, []);
    runs.get(line.run)!.push(line);
  }
  const begin = Math.min(...[...runs.values()].map(([first]) => first!.at));
  const time = (at: number): string => `${((at - begin) / 1_000).toFixed(2)} s`;
  const tell = ({ kind, member = 'servers', from, to }: RunDisturbance): string =>
    `${member}: ${kind} at ${time(from)}${to < Infinity ? ` until ${time(to)}` : ''}`;

  const overlaps = overlapsAmong([...runs.values()].flatMap(worksOf));
  const freed = disturbances.filter(({ kind }) => kind === 'free');
  const wrong = overlaps.flatMap(({ key, pair, times }) => {
    const excused = freed.filter((free) => free.key === key).map(({ from, to }) => ({ from, to: to + AFTER_FREE }));
    const [first, ...more] = without(times, excused);
    if (!first) return [];
    const isNear = ({ from, to }: RunDisturbance): boolean => from < first.from && to > first.from - 4 * ttl;
    const near = disturbances.filter(
      (disturbance) => isNear(disturbance) && pair.includes(disturbance.member ?? pair[0]!),
    );
    const ms = Math.round(length([first, ...more]));
    const story = near.map(tell).join('; ');
    return [`${pair.join(' and ')} both worked under "${key}" from ${time(first.from)}, for ${ms} ms (${story})`];
  });

  const missedSignalOrLate = disturbances.flatMap((disturbance) => {
    const { kind, member = '', from, to } = disturbance;
    const own = runs.get(member);
    if (!own || own[0]!.at > from) return [];
    const last = own.at(-1)!.at;
    const end = from + ttl + LATE;
    if (OUTAGES.includes(kind) && Math.min(to, last) > end)
      return [`${member} worked until ${time(last)}, though its lock had ended (${tell(disturbance)})`];
    const signal = EXPECTED_SIGNALS.get(kind);
    if (!signal || last < from + LATE || own.some(({ at, heard }) => heard === signal && at >= from)) return [];
    if (isKilledBefore(from + LATE, member, disturbances)) return []; // the CLI may not have forwarded the signal yet
    return [`${member} worked until ${time(last)}, and did not hear ${signal} (${tell(disturbance)})`];
  });
  const allowed = overlaps.length - wrong.length;
  const violations = [...wrong, ...missedSignalOrLate];
  if (runs.size === 0) violations.push('No program has worked');
  return { runs: runs.size, overlaps: wrong.length, allowed, violations };
}

function isKilledBefore(time: number, run: string, disturbances: readonly RunDisturbance[]): boolean {
  return disturbances.some(({ kind, member, from }) => kind === 'kill' && member === run && from < time);
}

/**
 * Returns a violation if the output has the line that Node.js prints after an uncaught error. The exit code of a run
 * cannot reveal a crash, because the faults cause many different exit codes.
 */
export function crashesIn(name: string, output: string): string[] {
  const end = output.search(/^Node\.js v\d/m);
  if (end < 0) return [];

  const report = output.slice(0, end).slice(-CRASH_REPORT_LENGTH);
  return [`A process of ${name} has crashed:\n${report}`];
}

function worksOf(lines: readonly Line[]): Work[] {
  const works: { run: string; key: string; from: number; to: number }[] = [];
  for (const { run, key, at } of lines) {
    const last = works.at(-1);
    if (last && at - last.to <= BREAK) last.to = at + 1;
    else works.push({ run, key, from: at, to: at + 1 });
  }
  return works;
}

/** Returns one overlap for each pair of runs that worked under the same key at once. */
function overlapsAmong(works: readonly Work[]): Overlap[] {
  const overlaps = new Map<string, Overlap>();
  for (const first of works) {
    for (const second of works) {
      if (first.key !== second.key || first.run >= second.run || !meet(first, second)) continue;
      const pair = [first.run, second.run];
      const overlap = overlaps.get(String(pair)) ?? { key: first.key, pair, times: [] };
      overlap.times.push({ from: Math.max(first.from, second.from), to: Math.min(first.to, second.to) });
      overlaps.set(String(pair), overlap);
    }
  }
  return [...overlaps.values()];
}
