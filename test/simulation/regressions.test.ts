// Each line of regressions.jsonl has a shrunk program, as `npm run simulate -- --seed` prints it, and the mutant that reverts its fix.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MUTANTS } from '../tools/mutants/mutants';
import { prepareCopies } from './copies';
import { play } from './play';
import type { Program } from './program';
import { prepareLua } from './stores/lua';

const lines = readFileSync(join(__dirname, 'regressions.jsonl'), 'utf8').trim().split('\n');
const regressions = lines.map((line) => JSON.parse(line) as { mutant: string; invariant: string; program: Program });

test.each(regressions)('$mutant violates "$invariant", and lib/ does not', async ({ mutant, invariant, program }) => {
  await Promise.all([prepareCopies(), prepareLua()]);
  expect([...(await play(program)).violations]).toEqual([]);
  await prepareCopies(MUTANTS.find(({ name }) => name === mutant));
  expect([...(await play(program)).violations.keys()]).toContain(invariant);
});
