import { IS_MAIN_RUN } from '../support/tier';
import { prepareCopies } from './copies';
import { play } from './play';
import { type Fault, generate, type Program } from './program';
import { expectSeedsToPass } from './simulate';
import { STORE_NAMES } from './stores';
import { prepareLua } from './stores/lua';

beforeAll(() => Promise.all([prepareCopies(), prepareLua()]));

/** Consecutive seeds use the stores in turn. */
const SEEDS = IS_MAIN_RUN ? 3 * STORE_NAMES.length : 200;

test(`the first ${SEEDS} seeds violate no invariant`, () => expectSeedsToPass(1, SEEDS));

test.each([
  ['postgres', ['takeAll', 'releaseAll', 'readAll']],
  ['mysql', ['insertAll', 'takeAll', 'releaseAll', 'readAll']],
])('the seeds that force batches on %s send %j', async (store, batches) => {
  const programs = Array.from({ length: 100 }, (_, i) => generate(i + 1));
  const forced = programs.filter((program) => program.store === store && program.forcesBatches);
  const trace: string[] = [];
  for (const program of forced) await play(program, trace);

  const sent = new Set(trace.map((line) => /to the database: (\w+)/.exec(line)?.[1]));
  expect([...sent]).toEqual(expect.arrayContaining(batches));
});

// Tests the faults that the table in docs/safety.md lists for each store. `play` also checks that fencing tokens increase, and that the
// first holder detects the loss of its lock.
describe.each(STORE_NAMES.filter((name) => /^(redis|postgres|mysql|mongodb)$/.test(name)))('%s', (store) => {
  /**
   * Returns a program with these faults, in which process 0 holds the lock for 20 s and process 1 requests it just after the faults begin.
   */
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

  const overlapping: Fault['kind'][] = ['clock-forward', 'freeze'];
  if (store !== 'redis') overlapping.push('wipe');

  it.each(overlapping)('%s: two holders, until the next renewal', async (kind) => {
    const { violations, overlap } = await play(programWith(kind));
    expect([...violations]).toEqual([]);
    expect(overlap).toBeGreaterThan(100);
    expect(overlap).toBeLessThan(3_100);
  });

  if (store === 'redis') {
    it('wipe: the holder restores its lock', async () => {
      const { violations, overlap } = await play(programWith('wipe'));
      expect([...violations]).toEqual([]);
      expect(overlap).toBe(0);
    });
  }

  it('clock-back: the lease of a killed holder lasts longer by the size of the jump', async () => {
    const trace: string[] = [];
    expect([...(await play(programWith('kill', 'clock-back'), trace)).violations]).toEqual([]);
    const [first, second] = trace.filter((line) => line.includes(' begins ')).map(parseFloat);
    expect((second! - first!) / 1_000).toBeCloseTo(9 + 12, 0);
  });
});
