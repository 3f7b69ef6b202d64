import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { prepareCopies } from './copies';
import { play } from './play';
import { type Fault, generate, type Program } from './program';
import { STORE_NAMES } from './stores';
import { prepareLua } from './stores/lua';

beforeAll(() => Promise.all([prepareCopies(), prepareLua()]));

/** Runs `npm run simulate`. Only a separate process can observe unhandled rejections. */
function simulate(...args: string[]): string {
  const program = ['--require', join(__dirname, '../../scripts/typescript.cjs'), join(__dirname, 'main.ts')];
  const { status, stdout, stderr } = spawnSync(process.execPath, [...program, ...args], { encoding: 'utf8' });
  return `${stdout}${stderr}exit code ${status}`;
}

test('900 fixed seeds violate no invariant', () => {
  expect(simulate('--seeds', '900')).toMatch(
    /^\s900 of 900 seeds, \d{4,} critical sections, .* 0 failed\nexit code 0$/,
  );
});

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

// The cells of the table in docs/safety.md. The invariants also check that tokens increase, and that the first holder detects its loss.
describe.each(STORE_NAMES.filter((name) => /^(redis|postgres|mysql|mongodb)$/.test(name)))('%s', (store) => {
  /** Process 0 holds the lock for 20 s. Process 1 waits for the lock, and starts to wait again after the faults. */
  const programWith = (...kinds: Fault['kind'][]): Program => ({
    ...{ seed: 1, store, processes: 2, latency: 1, settings: { ttl: 9_000 } },
    calls: [0, 1].map((by) => ({
      op: 'run',
      at: by * 130,
      by,
      keys: ['a'],
      lasts: 20_000,
      options: { waitTimeout: 1e6 },
    })),
    faults: kinds.map((kind) => ({ kind, at: 100, by: 0, ms: kind === 'wipe' ? 10 : 12_000 })),
  });

  it.each(['wipe', 'clock-forward', 'freeze'] as const)('%s: two holders, until the next renewal', async (kind) => {
    const { violations, overlap } = await play(programWith(kind));
    expect([...violations]).toEqual([]);
    expect(overlap).toBeGreaterThan(100);
    expect(overlap).toBeLessThan(3_100);
  });

  it('clock-back: the lease of a killed holder lasts longer by the size of the jump', async () => {
    const trace: string[] = [];
    expect([...(await play(programWith('kill', 'clock-back'), trace)).violations]).toEqual([]);
    const [first, second] = trace.filter((line) => line.includes(' begins ')).map(parseFloat);
    expect((second! - first!) / 1_000).toBeCloseTo(9 + 12, 0);
  });
});
