import { strategies } from '../contenders/sql.mjs';
import { guard } from '../report.mjs';
import { hotKey } from './hot-key.mjs';
import { hotRow } from './hot-row.mjs';
import { roundTrips } from './round-trips.mjs';
import { uncontended } from './uncontended.mjs';

const HOT_ROW = 'Hot key, 4 processes × 25, transaction with read and write';
const LATENCY = '1 ms round trip';

/** The minimum ratios of nestlock's rate to the rate of handwritten SQL, by database, case and strategy. */
const GOALS = {
  postgres: { cycle: { transaction: 0.7, lease: guard(0.65) }, keys: { lease: 2 } },
  mysql: { cycle: { transaction: guard(0.25), lease: guard(0.65) } },
};

/** Returns the cases of one database, with `system` as the prefix of their names. */
export function sqlCases(system) {
  const cases = {
    cycle: (bench) => eachStrategy(bench, { title: 'Uncontended, sequential', goals: GOALS[system].cycle }),
    'cycle-latency': async (bench) =>
      eachStrategy(await bench.withLatency(), { title: `Uncontended, sequential, ${LATENCY}` }),
    'round-trips': roundTrips,
    keys: (bench) =>
      eachStrategy(bench, {
        title: 'Uncontended, 64 concurrent',
        keys: 64,
        rival: 'pooled',
        goals: GOALS[system].keys,
      }),
    process: (bench) => hotKey(bench, { title: 'Hot key, 1 process × 50', processes: 1, waiters: 50, sideRows: false }),
    processes: (bench) =>
      hotKey(bench, { title: 'Hot key, 4 processes × 25', processes: 4, waiters: 25, sideRows: false }),
    row: (bench) => hotRow(bench, { title: HOT_ROW, goal: guard(0.35) }),
    'row-latency': async (bench) =>
      hotRow(await bench.withLatency(), { title: `${HOT_ROW}, ${LATENCY}`, goal: guard(0.6) }),
  };
  return Object.fromEntries(Object.entries(cases).map(([name, run]) => [`${system}-${name}`, run]));
}

/** Compares each strategy with its handwritten equivalent. */
async function eachStrategy(bench, { title, keys = 1, rival = 'bare', goals = {} }) {
  const results = [];
  for (const strategy of strategies) {
    const against = { library: `${rival} ${strategy}`, name: `${rival} statements` };
    const own = `nestlock ${strategy}`;
    results.push(
      await uncontended(bench, { title: `${title}, ${strategy}`, keys, own, against, goal: goals[strategy] }),
    );
  }
  return { rows: results.flatMap(({ rows }) => rows), tables: results.flatMap(({ tables }) => tables) };
}
