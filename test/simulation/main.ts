import { createHash } from 'node:crypto';
import { parseArgs } from 'node:util';
import { MUTANTS } from '../tools/mutants/mutants';
import { prepareCopies } from './copies';
import { play, shrink } from './play';
import { generate } from './program';
import { prepareLua } from './stores/lua';

const USAGE = `npm run simulate -- [--seeds COUNT] [--from SEED] [--seed SEED] [--mutant NAME]

Runs lib/ in virtual time, with random calls and faults, and checks the guarantees of docs/safety.md.

  --seeds   how many seeds to play. Default: 1000
  --from    the first seed. Default: 1
  --seed    replays one seed and prints its trace. If the seed violates an invariant, shrinks its program first
  --mutant  adds a fault of test/tools/mutants/list to lib/, and stops at the first violation`;

async function replay(seed: number): Promise<boolean> {
  let program = generate(seed);
  const [invariant] = (await play(program)).violations.keys();
  if (invariant) program = await shrink(program, invariant);
  const trace: string[] = [];
  await play(program, trace);
  // Shorten IDs and times, and end the trace at the violation.
  const text = trace
    .slice(0, trace.findIndex((line) => line.includes(`VIOLATION ${invariant}`)) + 1 || Infinity)
    .join('\n');
  console.log(
    text.replace(/([\da-f]{4})[\da-f]{4}(-[\da-f]{4}){3}-[\da-f]{10}([\da-f]{2})/g, '$1.$3').replace(/\b180{5,}/g, '…'),
  );
  console.log(`\n${JSON.stringify(program)}\n\nTrace digest: ${createHash('sha1').update(text).digest('hex')}`);
  return !invariant;
}

async function playAll(from: number, count: number, stopsEarly: boolean): Promise<boolean> {
  const total = { seeds: 0, sections: 0, faults: 0, failed: 0 };
  const progress = (): string =>
    `${total.seeds} of ${count} seeds, ${total.sections} critical sections, ${total.faults} faults, ${total.failed} failed`;
  while (total.seeds < count && !(stopsEarly && total.failed > 0)) {
    const program = generate(from + total.seeds++);
    const { violations, sections } = await play(program);
    total.sections += sections;
    total.faults += program.faults.length;
    total.failed += Math.min(1, violations.size);
    for (const [invariant, details] of [...violations].slice(0, 1))
      console.log(`\rSeed ${program.seed} (${program.store}): ${invariant}: ${details}`.padEnd(80));
    if (process.stdout.isTTY) process.stdout.write(`\r${progress()}`);
    else if (total.seeds % 1_000 === 0 && total.seeds < count) console.log(progress());
  }
  console.log(`\r${progress()}${total.failed > 0 ? '\nTo replay a seed: npm run simulate -- --seed SEED' : ''}`);
  return total.failed === 0;
}

/** @throws Error if an argument is invalid */
function readArguments() {
  const text = { type: 'string' } as const;
  const { values } = parseArgs({
    options: { seeds: text, from: text, seed: text, mutant: text, help: { type: 'boolean' } },
  });
  const [seeds = 1_000, from = 1, seed] = (['seeds', 'from', 'seed'] as const).map((name) => {
    if (values[name] === undefined || /^[1-9]\d{0,7}$/.test(values[name])) return values[name] && Number(values[name]);
    throw new Error(`Expected --${name} to be a whole number from 1 to 99999999, got "${values[name]}".`);
  }) as (number | undefined)[];
  const mutant = MUTANTS.find(({ name }) => name === values.mutant);
  if (values.mutant !== undefined && !mutant) throw new Error(`Expected the name of a mutant, got "${values.mutant}".`);
  return { seeds, from, seed, mutant, help: values.help };
}

async function main(): Promise<number> {
  let options;
  try {
    options = readArguments();
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    return 2;
  }
  const { seeds, from, seed, mutant, help } = options;
  if (help) return (console.log(USAGE), 0);
  await Promise.all([prepareCopies(mutant), prepareLua()]);
  return (await (seed ? replay(seed) : playAll(from, seeds, mutant !== undefined))) ? 0 : 1;
}

void main().then((code) => (process.exitCode = code));
