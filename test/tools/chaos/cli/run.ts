import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isGone, send } from '../../../support/servers/process-tree';
import { until } from '../../../support/servers/until';
import { counted, leftoversOf } from '../outcome';
import { Random } from '../random';
import { broken, list } from '../report';
import type { RunOptions } from '../run';
import { type Kind, schedule } from '../schedule';
import { injectFaults } from '../inject-faults';
import { check, type Verdict } from './check';
import type { Line, RunDisturbance } from './history';
import { Runner } from './runner';

const ROOT = join(__dirname, '../../../..');
const NODE = `${process.execPath} --require ${ROOT}/scripts/typescript.cjs`;
const PROGRAM = `${NODE} ${__dirname}/work.fixture.ts`;
/** A wrapper script that writes its pid to a file, and then replaces itself with the CLI. */
const NESTLOCK = `#!/bin/sh\necho $$ > "$1"; shift; exec ${NODE} ${ROOT}/lib/cli/main.ts "$@"\n`;
/** The environment variable that marks all processes of this test. */
const MARK = 'NESTLOCK_CHAOS';
/** Environment variables that keep shells and npm quiet. `--inspect-port=0` selects a free port for the debugger that SIGUSR1 starts. */
const QUIET = {
  TERM: 'dumb',
  HISTFILE: '',
  npm_config_logs_max: '0',
  npm_config_update_notifier: 'false',
  NODE_OPTIONS: '--inspect-port=0',
};
/** How soon all processes and locks must be gone at the end, in ms. Longer than any ttl. */
const CLEANUP_TIMEOUT = 15_000;

export interface Report extends Verdict {
  readonly faults: Readonly<Record<string, number>>;
}

/** Starts programs through `nestlock run` while faults are injected, and checks the intervals in which the programs worked. */
export async function runCommands(options: RunOptions & { readonly ttl: number }): Promise<Report> {
  const { deployment, seed, duration, members = 4, ttl, keep } = options;
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-chaos-'));
  const disturbances: RunDisturbance[] = [];
  writeFileSync(join(folder, 'nestlock'), NESTLOCK, { mode: 0o755 });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: { job: PROGRAM } }));
  try {
    const runners = await Promise.all(Array.from({ length: members }, (_, index) => runnerOf(index)));
    const working = Promise.all(runners.map((runner) => runner.work()));
    const { faults, longestFault: longestServerFault } = deployment;
    const times = { seed, duration, ttl, longestServerFault, quietPeriod: 0 };
    const kindsOf = (index: number): readonly Kind[] => runners[index]!.kinds;
    const plan = schedule({ ...times, members, serverFaults: Object.keys(faults), kindsOf });
    await Promise.race([injectFaults(plan, { deployment, members: runners, seed, duration, disturbances }), working]);
    await Promise.all([...runners.map((runner) => runner.end(members - 1)), working]);
    await until('the end of all processes', () => marked(folder).length === 0, CLEANUP_TIMEOUT).catch(() => undefined);
    const left = marked(folder).map((pid) => `left behind: ${readFileSync(`/proc/${pid}/cmdline`, 'utf8')}`);
    const complaints = runners.flatMap((runner) => [...runner.complaints, ...runner.crashes()]);
    const verdict = check(linesIn(folder), disturbances, ttl);
    const violations = [
      ...verdict.violations,
      ...complaints,
      ...left,
      ...(await leftoversOf({ leftovers: unexpiredLocks }, CLEANUP_TIMEOUT)),
    ];
    return { ...verdict, violations, faults: counted(disturbances) };
  } finally {
    send('SIGKILL', marked(folder));
    if (keep !== undefined) {
      writeFileSync(join(folder, 'disturbances.json'), JSON.stringify(disturbances));
      cpSync(folder, keep, { recursive: true });
    }
    rmSync(folder, { recursive: true, force: true });
  }

  /** Ignores expired locks, because the last run on a key may have been killed. */
  async function unexpiredLocks(): Promise<readonly string[]> {
    await deployment.deleteExpired?.();
    return deployment.leftovers();
  }

  async function runnerOf(index: number): Promise<Runner> {
    const { backend, wires } = await deployment.link();
    const { url, connect, file } = backend[1] as { url?: string; connect?: string; file?: string };
    const env = { ...process.env, ...QUIET, [MARK]: folder, NESTLOCK_URL: url ?? connect ?? file };
    const name = String.fromCharCode('A'.charCodeAt(0) + index);
    const random = new Random(seed + index);
    return new Runner({
      name,
      hasTerminal: index % 2 === 0,
      env,
      wires,
      ttl,
      random,
      program: PROGRAM,
      folder,
      disturbances,
    });
  }
}

function linesIn(folder: string): Line[] {
  const files = readdirSync(folder).filter((name) => name.endsWith('.jsonl'));
  const texts = files.map((name) => readFileSync(join(folder, name), 'utf8'));
  return texts.flatMap((text) => text.split('\n').filter(Boolean)).map((line) => JSON.parse(line) as Line);
}

/** Returns the pids of all processes that this test has started. */
function marked(folder: string): number[] {
  const isOurs = (pid: number): boolean => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`${MARK}=${folder}\0`) && !isGone(pid);
    } catch {
      return false; // the process has exited, or belongs to another user
    }
  };
  return readdirSync('/proc').map(Number).filter(isOurs);
}

/** Formats a report as a summary line, followed by one line per violation. */
export function linesOf({ runs, faults, overlaps, allowed, violations }: Report): string {
  const counts = `${runs} runs, overlaps: ${overlaps}, allowed after "free": ${allowed}, broken promises: ${violations.length}`;
  return [`${counts}, faults: ${list(faults)}`, ...broken(violations)].join('\n');
}
