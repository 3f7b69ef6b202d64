// `npm run mutants -- [<part of a name> …] [--suspects | --all] [--shard <index>/<count>]`
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { describeMissing, installPrograms } from '../../support/servers/missing-programs';
import { WorkingCopy } from './working-copy';
import type { Mutant } from './mutant';
import { MUTANTS, shardOf } from './mutants';
import { type Depth, findDetectingTests } from './detection';

const USAGE = `npm run mutants -- [<part of a name> …] [--suspects | --all] [--shard <index>/<count>]

Puts the faults of test/tools/mutants/list into a copy of lib/, one after the other, and runs the tests that reach the changed file until one
fails: first the suspects that the list names. The exit code says whether all were noticed.

  --suspects  runs only the suspects
  --all       runs all tests that reach the file, and lists each that fails: for finding tests that prove the same
  --shard     takes one of <count> equal parts of the mutants, such as 2/8`;

/** How many working copies run tests concurrently. Most tests spend their time waiting. */
const COPIES = 3;

/** Parses the command line. @throws Error if an argument is invalid */
function read(): { mutants: readonly Mutant[]; depth: Depth } | undefined {
  const options = {
    suspects: { type: 'boolean' },
    all: { type: 'boolean' },
    shard: { type: 'string', default: '1/1' },
    help: { type: 'boolean' },
  } as const;
  const { values, positionals: parts } = parseArgs({ options, allowPositionals: true });
  if (values.help) return undefined;
  if (values.suspects && values.all) throw new Error('Expected --suspects or --all, got both.');
  const unknown = parts.find((part) => !MUTANTS.some(({ name }) => name.includes(part)));
  if (unknown !== undefined) throw new Error(`Expected a part of the name of a mutant, got "${unknown}".`);
  const named = MUTANTS.filter(({ name }) => parts.length === 0 || parts.some((part) => name.includes(part)));
  const mutants = shardOf(named, values.shard);
  return { mutants, depth: values.all ? 'all' : values.suspects ? 'suspects' : 'first' };
}

/** Tests a mutant and prints the result. Returns whether a test detected the mutant. */
async function judge(mutant: Mutant, copy: WorkingCopy, depth: Depth): Promise<boolean> {
  const start = performance.now();
  const say = (verdict: string, lines: readonly string[]): void => {
    const seconds = Math.round((performance.now() - start) / 1_000);
    console.log([`${verdict} ${mutant.name} (${seconds} s)`, ...lines].join('\n    '));
  };
  try {
    const lines = (await findDetectingTests(mutant, copy, depth)).map(({ file, test }) => `${file}: ${test}`);
    if (lines.length > 0) say('noticed', lines);
    else say('NOT NOTICED', [`No test says: ${mutant.breaks}`]);
    return lines.length > 0;
  } catch (error) {
    say('UNKNOWN', [(error as Error).message]);
    return false;
  }
}

async function run(mutants: readonly Mutant[], depth: Depth): Promise<number> {
  // Install the programs first. A test that timed out during an installation would seem to have detected its mutant.
  const missing = await installPrograms();
  if (missing.length > 0) console.error(`These programs could not be installed:\n${describeMissing(missing)}\n`);

  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'nestlock-mutants-')));
  process.on('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
  const left = [...mutants];
  let noticed = 0;
  const work = async (_: unknown, i: number): Promise<void> => {
    const copy = await WorkingCopy.into(join(folder, String(i)));
    for (let mutant = left.shift(); mutant; mutant = left.shift()) if (await judge(mutant, copy, depth)) noticed++;
  };
  await Promise.all(Array.from({ length: depth === 'all' ? 1 : Math.min(COPIES, left.length) }, work));
  console.log(`\n${noticed} of ${mutants.length} noticed`);
  return noticed === mutants.length ? 0 : 1;
}

async function main(): Promise<number> {
  let order;
  try {
    order = read();
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    return 2;
  }
  if (order) return run(order.mutants, order.depth);
  console.log(USAGE);
  return 0;
}

void main().then((code) => (process.exitCode = code));
