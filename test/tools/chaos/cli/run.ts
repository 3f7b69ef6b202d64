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
import type { Line, Trouble } from './history';
import { Runner } from './runner';

const ROOT = join(__dirname, '../../../..');
const NODE = `${process.execPath} --require ${ROOT}/scripts/typescript.cjs`;
const PROGRAM = `${NODE} ${__dirname}/work.fixture.ts`;
/** Says which process it is, and becomes the command. */
const NESTLOCK = `#!/bin/sh\necho $$ > "$1"; shift; exec ${NODE} ${ROOT}/lib/cli/main.ts "$@"\n`;
/** In the environment of all that runs for us. */
const MARK = 'NESTLOCK_CHAOS';
/** For shells and npm. Node.js opens a port for debuggers on SIGUSR1: whichever is free. */
const QUIET = {
  TERM: 'dumb',
  HISTFILE: '',
  npm_config_logs_max: '0',
  npm_config_update_notifier: 'false',
  NODE_OPTIONS: '--inspect-port=0',
};
/** How soon nothing must be left in the end, in ms; longer than any ttl. */
const TIDY = 15_000;

export interface Report extends Verdict {
  readonly faults: Readonly<Record<string, number>>;
}

/** Has `nestlock run` run programs while things go wrong, and checks when these have worked. */
export async function runCommands(options: RunOptions & { readonly ttl: number }): Promise<Report> {
  const { place, seed, duration, members = 4, ttl, keep } = options;
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-chaos-'));
  const troubles: Trouble[] = [];
  writeFileSync(join(folder, 'nestlock'), NESTLOCK, { mode: 0o755 });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: { job: PROGRAM } }));
  try {
    const runners = await Promise.all(Array.from({ length: members }, (_, slot) => runnerOf(slot)));
    const working = Promise.all(runners.map((runner) => runner.work()));
    const { faults, longestFault: longestServerFault } = place;
    const times = { seed, duration, ttl, longestServerFault, peace: 0 };
    const kindsOf = (slot: number): readonly Kind[] => runners[slot]!.kinds;
    const plan = schedule({ ...times, members, serverFaults: Object.keys(faults), kindsOf });
    await Promise.race([
      injectFaults(plan, { place, members: runners, seed, duration, disturbances: troubles }),
      working,
    ]);
    await Promise.all([...runners.map((runner) => runner.end()), working]);
    await until('the end of all processes', () => marked(folder).length === 0, TIDY).catch(() => undefined);
    const left = marked(folder).map((pid) => `left behind: ${readFileSync(`/proc/${pid}/cmdline`, 'utf8')}`);
    const complaints = runners.flatMap((runner) => runner.complaints);
    const verdict = check(linesIn(folder), troubles, ttl);
    const violations = [...verdict.violations, ...complaints, ...left, ...(await leftoversOf(place, TIDY))];
    return { ...verdict, violations, faults: counted(troubles) };
  } finally {
    send('SIGKILL', marked(folder));
    if (keep !== undefined) {
      writeFileSync(join(folder, 'disturbances.json'), JSON.stringify(troubles));
      cpSync(folder, keep, { recursive: true });
    }
    rmSync(folder, { recursive: true, force: true });
  }

  async function runnerOf(slot: number): Promise<Runner> {
    const { backend, wires } = await place.link();
    const { url, connect, file } = backend[1] as { url?: string; connect?: string; file?: string };
    const env = { ...process.env, ...QUIET, [MARK]: folder, NESTLOCK_URL: url ?? connect ?? file };
    const name = String.fromCharCode('A'.charCodeAt(0) + slot);
    const random = new Random(seed + slot);
    return new Runner({
      name,
      hasTerminal: slot % 2 === 0,
      env,
      wires,
      ttl,
      random,
      program: PROGRAM,
      folder,
      troubles,
    });
  }
}

function linesIn(folder: string): Line[] {
  const files = readdirSync(folder).filter((name) => name.endsWith('.jsonl'));
  const texts = files.map((name) => readFileSync(join(folder, name), 'utf8'));
  return texts.flatMap((text) => text.split('\n').filter(Boolean)).map((line) => JSON.parse(line) as Line);
}

/** All processes that run for us. */
function marked(folder: string): number[] {
  const isOurs = (pid: number): boolean => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`${MARK}=${folder}\0`) && !isGone(pid);
    } catch {
      return false; // it has ended, or belongs to somebody else
    }
  };
  return readdirSync('/proc').map(Number).filter(isOurs);
}

/** For people: a line with what has happened, and one for each broken promise. */
export function linesOf({ runs, faults, overlaps, allowed, violations }: Report): string {
  const counts = `${runs} runs, overlaps: ${overlaps}, allowed after "free": ${allowed}, broken promises: ${violations.length}`;
  return [`${counts}, faults: ${list(faults)}`, ...broken(violations)].join('\n');
}
