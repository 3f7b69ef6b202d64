import { randomUUID } from 'node:crypto';
import { now } from '../clock.mjs';
import { RELEASE } from '../release.mjs';
import { judged, number } from '../report.mjs';
import { ratioOf } from '../rounds.mjs';
import { median, overlaps, percentile, sum } from '../statistics.mjs';
import { casePerStore, stores } from '../systems/stores.mjs';
import { problemsOf } from './hot-key.mjs';

const PROCESSES = 2;
const WORKERS = 2;
const FLEETS = [
  { instances: 16, sectionMs: 50 },
  { instances: 100, sectionMs: 10 },
];
/** nestlock's default `waitTimeout`, in ms. All contenders wait without a limit, and a longer wait counts as a timeout. */
const WAIT_TIMEOUT = 10_000;
/** How long the last callers may wait after a round has ended, in ms. */
const PATIENCE = 30_000;
/** The minimum ratio to the throughput of the release. */
const GOAL = 0.95;

/** One case per store, in which all workers of many instances use one key. */
export const fleetCases = casePerStore('fleet', fleetsOn);

async function fleetsOn(bench, store) {
  const isRedis = store === stores.redis;
  const rivals = isRedis ? bench.contenders.filter(({ setting }) => setting === 'default') : [];
  const pairs = bench.plan.fleet.rounds;
  const result = { rows: [], tables: [], problems: [] };

  for (const fleet of FLEETS) {
    const nestlock = { library: 'nestlock', rounds: [] };
    const release = { library: RELEASE, rounds: [] };
    const others = rivals.map((rival) => ({ ...rival, rounds: [] }));
    const order = Array.from({ length: pairs }, (_, i) => (i % 2 === 0 ? [nestlock, release] : [release, nestlock]));
    for (const contender of [...order.flat(), ...others]) contender.rounds.push(await measure(bench, contender, fleet));

    const title = `${store.title}, ${fleet.instances} instances × ${WORKERS}, ${fleet.sectionMs} ms`;
    const figures = [nestlock, release, ...others].map(figuresOf);
    result.rows.push(...rowsOf(title, figures));
    result.tables.push(tableOf(title, figures));
    result.problems.push(...problemsOf(figures));
  }
  return result;
}

/** Runs one round in new processes, so that the connections of an idle fleet do not slow down the next fleet. */
async function measure(bench, { library, retryDelay }, { instances, sectionMs }) {
  const pool = bench.workers(library, PROCESSES);
  const fleet = { instances: instances / PROCESSES, retryDelay, key: `bench:fleet:${randomUUID()}` };
  await pool.call('warmUpFleet', { ...fleet, ms: bench.plan.contestWarmUpMs });

  const { roundMs } = bench.plan.fleet;
  const until = now() + roundMs;
  const workload = { waiters: WORKERS, sectionMs, until, giveUpAt: until + PATIENCE };
  const answers = await pool.call('contendAsFleet', { ...fleet, ...workload });
  pool.stop();

  const results = answers.flatMap((answer) => answer.results);
  const sections = results.flatMap((result) => result.sections);
  const unserved = results.flatMap((result) => result.unserved);
  const calls = results.map((result) => result.sections.filter(({ left }) => left <= until).length);
  return {
    rate: (sum(calls) / roundMs) * 1e3,
    calls,
    waits: [...sections.map(({ waited }) => waited), ...unserved],
    unserved,
    failures: results.flatMap((result) => result.failures),
    overlaps: overlaps(sections),
  };
}

function figuresOf({ library, rounds }) {
  const all = (name) => rounds.flatMap((round) => round[name]);
  const worst = (figure) => Math.max(...rounds.map(figure));
  return {
    library,
    rounds,
    rate: median(all('rate')),
    longest: percentile(all('waits'), 1),
    timeouts: worst(({ waits }) => waits.filter((ms) => ms > WAIT_TIMEOUT).length),
    starved: worst(({ calls }) => calls.filter((count) => count === 0).length),
    fewest: Math.min(...all('calls')),
    most: Math.max(...all('calls')),
    unserved: all('unserved').length,
    failed: all('failures').length,
    firstFailure: all('failures')[0]?.error,
    overlaps: sum(all('overlaps')),
  };
}

function rowsOf(title, [nestlock, release]) {
  const ratio = ratioOf(nestlock.rounds, release.rounds);
  return [
    {
      title,
      nestlock: `${number(nestlock.rate)}/s`,
      against: `${RELEASE}: ${number(release.rate)}/s`,
      result: `${number(ratio)} ×`,
      ...judged(ratio, '≥', GOAL),
    },
    {
      title: `${title}: timeouts, starved instances`,
      nestlock: `${nestlock.timeouts}, ${nestlock.starved}`,
      against: `${RELEASE}: ${release.timeouts}, ${release.starved}`,
      result: '–',
      goal: '0, 0',
      met: nestlock.timeouts === 0 && nestlock.starved === 0,
    },
  ];
}

function tableOf(title, figures) {
  return {
    title,
    head: ['library', 'locks/s', 'max wait, ms', 'timeouts', 'fewest calls', 'most calls', 'failed', 'overlaps'],
    body: figures.map((each) => [
      each.library,
      number(each.rate),
      number(each.longest),
      ...[each.timeouts, each.fewest, each.most, each.failed, each.overlaps].map(String),
    ]),
  };
}
