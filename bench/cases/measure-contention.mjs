import { now } from '../clock.mjs';
import { untilWarm } from '../rounds.mjs';
import { handOvers, median, overlaps, percentile, sum } from '../statistics.mjs';

/** Creates a separate pool of worker processes for each library. */
export function poolsOf(bench, contenders, processes) {
  return new Map(contenders.map(({ library }) => [library, bench.workers(library, processes)]));
}

/**
 * Measures many callers that compete for one lock, in interleaved rounds, and returns the figures of each contender.
 * With `bursts`, each caller acquires the lock once, and the next burst starts when all callers have finished.
 * Otherwise, each caller acquires the lock in a loop until the round ends.
 */
export async function contended(bench, { contenders, pools, rounds, ...shape }) {
  const { warmUpDelay = 1 } = bench.plan;
  const runs = ({ setting }) => setting !== 'default' || bench.plan.defaultRounds > 0;
  const entrants = contenders.filter(runs).map((contender) => ({ ...contender, rounds: [] }));
  for (let round = 0; round < rounds; round++) {
    for (const entrant of round % 2 === 0 ? entrants : entrants.toReversed()) {
      if (entrant.setting === 'default' && round >= bench.plan.defaultRounds) continue;
      const pool = pools.get(entrant.library);
      if (!pool.running) await warmUp(bench, pool, { ...shape, retryDelay: entrant.retryDelay && warmUpDelay });
      const key = `bench:hot:${keys++}`;
      entrant.rounds.push(await measure(bench, pool, { ...shape, retryDelay: entrant.retryDelay, key }));
    }
  }
  return entrants.map((entrant) => ({ ...entrant, ...figuresOf(entrant.rounds) }));
}

let keys = 0;

/** Warms up the worker processes, by letting their callers compete for one lock. */
async function warmUp(bench, pool, { waiters, increments, retryDelay }) {
  const params = { key: `bench:warm-up:${keys++}`, sectionMs: 0, increments, retryDelay };
  await pool.start();
  // Open the connections before the warm-up timer starts, so that connecting does not use up the warm-up time.
  await acquireOnce(pool, params);
  await untilWarm(bench.plan.contestWarmUpLocks, async () => {
    const until = now() + bench.plan.contestWarmUpMs;
    const results = await pool.call('contend', { ...params, waiters, until, giveUpAt: until + 60_000 });
    const [failure] = results.flatMap(({ failures }) => failures);
    return failure ? Infinity : sum(results.map(({ sections }) => sections.length)) / results.length;
  });
}

const acquireOnce = (pool, params) =>
  pool.call('contend', { ...params, waiters: 1, until: 0, giveUpAt: now() + 60_000 });

async function measure(bench, pool, { bursts, ...params }) {
  if (bench.plan.usedKeys) await acquireOnce(pool, params);
  const counted = await bench.startCount();
  const end = now() + bench.plan.roundMs;
  const gatherings = [];
  const results = [];
  let stuck;
  do {
    const limits = { until: bursts ? 0 : end, giveUpAt: (bursts ? now() : end) + bench.plan.patienceMs };
    const answers = await pool.call('contend', { ...params, ...limits });
    const gathering = merged(answers, limits);
    results.push(...answers);
    gatherings.push(gathering);
    stuck = gathering.unserved.length > 0;
  } while (!stuck && now() < end);

  if (stuck) pool.stop();
  return summary(gatherings, await counted(results, { isWhole: !stuck }));
}

function summary(gatherings, commands) {
  const total = (figure) => sum(gatherings.map(figure));
  const all = (name) => gatherings.flatMap((gathering) => gathering[name]);
  const waits = [...all('sections').map(({ waited }) => waited), ...all('unserved')];
  const failures = all('failures');
  return {
    rate: (total(({ inTime }) => inTime) / total(({ duration }) => duration)) * 1e3,
    waits: [...waits, ...failures.map(({ waited }) => waited).filter((ms) => ms > 0)],
    perSection: commands / all('sections').length,
    cpu: total(({ cpu }) => cpu) / all('sections').length,
    overlaps: total(({ sections }) => overlaps(sections)),
    handOvers: total(({ sections }) => handOvers(sections)) / all('sections').length,
    unserved: all('unserved').length,
    starved: total(({ starved }) => starved),
    failures: failures.map(({ error }) => error),
  };
}

/** Merges the results of all processes. A burst lasts until its last caller has finished, and a sustained round ends at `until`. */
function merged(results, { until, giveUpAt }) {
  const sections = results.flatMap((result, worker) => result.sections.map((section) => ({ ...section, worker })));
  const unserved = results.flatMap((result) => result.unserved);
  const lastLeft = sections.reduce((last, { left }) => Math.max(last, left), 0);
  const allServed = unserved.length === 0 && sections.length > 0;
  const ended = until || (allServed ? lastLeft : giveUpAt);
  return {
    sections,
    unserved,
    duration: ended - Math.min(...results.map(({ started }) => started)),
    inTime: sections.filter(({ left }) => left <= ended).length,
    starved: until ? sum(results.map(({ starved }) => starved)) : 0,
    cpu: sum(results.map(({ cpu }) => cpu)),
    failures: results.flatMap(({ failures }) => failures),
  };
}

function figuresOf(rounds) {
  const each = (figure) => rounds.map(figure);
  return {
    rate: median(each(({ rate }) => rate)),
    p50: median(each(({ waits }) => percentile(waits, 0.5))),
    p99: median(each(({ waits }) => percentile(waits, 0.99))),
    // With two callers, half of the waits belong to the second caller, so the 75th percentile is that caller's median wait.
    second: median(each(({ waits }) => percentile(waits, 0.75))),
    longest: Math.max(...each(({ waits }) => percentile(waits, 1))),
    perSection: median(each(({ perSection }) => perSection)),
    cpu: median(each(({ cpu }) => cpu)),
    handOvers: median(each(({ handOvers }) => handOvers)),
    unserved: sum(each(({ unserved }) => unserved)),
    starved: Math.max(...each(({ starved }) => starved)),
    overlaps: sum(each(({ overlaps }) => overlaps)),
    failed: sum(each(({ failures }) => failures.length)),
    firstFailure: rounds.flatMap(({ failures }) => failures)[0],
  };
}
