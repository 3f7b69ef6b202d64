// Each of these cases runs at two sizes, the second ten times the first, and compares the cost per lock.
import { setTimeout as sleep } from 'node:timers/promises';
import { guard, judged, number } from '../report.mjs';
import { median } from '../statistics.mjs';
import { contended, poolsOf } from './measure-contention.mjs';
import { problemsOf } from './hot-key.mjs';

const FACTOR = 10;
const GOAL = 2;
const ONCE_GOAL = 10;
const STORES = { memory: 'memory', sqlite: 'SQLite', redis: 'Redis' };

export const growthCases = {
  'growth-shared': (bench) => callers(bench, 'Shared calls', { options: { mode: 'shared' }, sectionMs: 1 }),
  'growth-permits': (bench) => callers(bench, 'Calls with 5 permits', { options: { permits: 5 }, sectionMs: 0 }),
  'growth-sqlite': ({ sqlite }) =>
    instances(sqlite, {
      title: 'SQLite hot key, 30 vs 3 processes',
      library: 'nestlock',
      sizes: [3, 30].map((processes) => ({ processes, waiters: 1 })),
      cost: { figure: 'cpu', name: 'CPU time per lock', unit: ' µs', goal: guard(4) },
    }),
  'growth-postgres': ({ postgres }) =>
    instances(postgres, {
      title: 'PostgreSQL lease, hot key, 40 vs 4 services',
      library: 'services lease',
      sizes: [1, 10].map((waiters) => ({ processes: 4, waiters })),
      cost: { figure: 'perSection', name: 'statements per lock', unit: '' },
    }),
  'growth-once': ({ sqlite }) => onceBatch(sqlite),
};

/** Starts many calls on one key at once, in one process. */
async function callers(bench, name, params) {
  const rows = [];
  const problems = [];
  for (const [store, storeName] of Object.entries(STORES)) {
    const { calls, limitMs } = bench[store].plan.growth;
    const { small, large, error } = await cpuPerCall(bench[store], { key: `bench:${name}`, ...params });
    const title = `${name}, ${storeName}, ${count(calls * FACTOR)} vs ${count(calls)}: CPU time per lock`;
    const row = growthRow(title, small, large, ' µs');
    if (error) problems.push(`${storeName}: ${error.message}`);
    if (error) rows.push({ ...row, nestlock: '–', result: 'failed', met: false });
    else rows.push(Number.isNaN(large) ? { ...row, nestlock: '–', result: `stopped after ${limitMs / 1e3} s` } : row);
  }
  return { rows, problems };
}

/** Returns the median CPU time per call at both sizes, or NaN for a size that completed no round within the time limit. */
async function cpuPerCall(store, params) {
  const { calls, rounds, limitMs } = store.plan.growth;
  const pool = store.workers('nestlock');
  await pool.start();
  const measure = async (size, bursts) => {
    const before = await store.serverCpu();
    const [{ cpu }] = await pool.call('burst', { ...params, calls: size, bursts });
    return (cpu + (await store.serverCpu()) - before) / (size * bursts);
  };
  const [small, large] = [[], []];
  const measureAll = async () => {
    await measure(calls, FACTOR); // warm-up
    for (let round = 0; round < rounds; round++) {
      small.push(await measure(calls, FACTOR));
      large.push(await measure(calls * FACTOR, 1));
    }
  };
  const error = await Promise.race([
    measureAll().catch((failure) => failure),
    sleep(limitMs, undefined, { ref: false }),
  ]);
  pool.stop();
  return { small: median(small), large: median(large), error };
}

/**
 * Measures how the cost per lock grows with the number of `LockService` instances that compete for one key. Each instance has one
 * caller, whose critical section takes 1 ms.
 */
async function instances(store, { title, library, sizes, cost }) {
  const { rounds, roundMs, warmUpMs } = store.plan.growth;
  const bench = { ...store, plan: { ...store.plan, roundMs, contestWarmUpMs: warmUpMs, patienceMs: 30_000 } };
  const contenders = [{ library }];
  const figures = [];
  for (const { processes, waiters } of sizes) {
    const pools = poolsOf(bench, contenders, processes);
    const [result] = await contended(bench, { contenders, pools, rounds, waiters, sectionMs: 1, bursts: false });
    pools.get(library).stop();
    figures.push({ ...result, library: 'nestlock', services: processes * waiters });
  }
  const [small, large] = figures;
  const starved = small.starved + large.starved;
  return {
    rows: [
      growthRow(`${title}: ${cost.name}`, small[cost.figure], large[cost.figure], cost.unit, cost.goal),
      growthRow(`${title}: max wait`, small.longest, large.longest, ' ms', null),
      { title: `${title}: starved callers`, result: String(starved), goal: '0', met: starved === 0 },
    ],
    tables: [
      {
        title,
        head: [
          'services',
          'locks/s',
          'client CPU time per lock, µs',
          'statements per lock',
          'p99 wait, ms',
          'max wait, ms',
          'starved',
        ],
        body: figures.map((figure) => [
          String(figure.services),
          ...['rate', 'cpu', 'perSection', 'p99', 'longest'].map((name) => number(figure[name])),
          String(figure.starved),
        ]),
      },
    ],
    problems: problemsOf(figures),
  };
}

async function onceBatch(store) {
  const items = store.plan.growth.onceItems;
  const pool = store.workers('nestlock');
  const [{ mostPerTurn, rate }] = await pool.call('onceBatch', { items });
  pool.stop();
  const row = {
    title: `SQLite, ${items} sequential \`once\` calls: most items per event loop turn`,
    nestlock: `${number(rate)}/s`,
    result: String(mostPerTurn),
    goal: `≤ ${ONCE_GOAL}`,
    met: mostPerTurn <= ONCE_GOAL,
  };
  return { rows: [row] };
}

const count = (value) => value.toLocaleString('en-US');

const growthRow = (title, small, large, unit, goal = GOAL) => ({
  title,
  nestlock: `${number(large)}${unit}`,
  against: Number.isNaN(small) ? '–' : `${number(small)}${unit}`,
  result: `${number(large / small)} ×`,
  ...judged(large / small, '≤', goal),
});
