import { createHash } from 'node:crypto';
import { prepareCopies } from './copies';
import { play } from './play';
import { generate } from './program';
import { simulate } from './simulate';
import { prepareLua } from './stores/lua';

beforeAll(() => Promise.all([prepareCopies(), prepareLua()]));

test('a seed gives the same trace in a new process as after other seeds', async () => {
  for (let seed = 1; seed <= 45; seed++) await play(generate(seed));
  for (const seed of [4, 5, 7]) {
    const trace: string[] = [];
    await play(generate(seed), trace);
    expect(simulate('--seed', String(seed))).toContain(createHash('sha1').update(trace.join('\n')).digest('hex'));
  }
});

test('a failing seed is reported, and its replay is shrunk', () => {
  const mutant = ['--mutant', 'hand-off-beyond-tokens'];
  const [, seed, invariant] = /Seed (\d+) \S+: ([^:]+)/.exec(simulate(...mutant))!;
  const output = simulate('--seed', seed!, ...mutant);
  expect(output).toMatch(new RegExp(`VIOLATION ${invariant}[^]*exit code 1$`));
  expect(output.match(/"op":/g)!.length).toBeLessThan(generate(Number(seed)).calls.length);
});
