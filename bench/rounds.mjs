import { number } from './report.mjs';
import { median, percentile } from './statistics.mjs';

/**
 * Measures the libraries one after another, in short rounds. Reverses their order every second round, so that background load on the
 * machine affects all libraries equally.
 * Each library has its own process, which is replaced `restarts` times, so that one slow process cannot decide the result.
 *
 * @returns the results of `measure` by library, in the order of the rounds
 */
export async function alternate(libraries, { rounds, restarts, workersOf, warmUp, measure }) {
  const results = Object.fromEntries(libraries.map((library) => [library, []]));
  for (let start = 0; start <= restarts; start++) {
    const pools = libraries.map((library) => workersOf(library));
    await Promise.all(pools.map((pool) => pool.start()));
    for (const pool of pools) await warmUp(pool); // concurrent warm-ups would compete for the cores
    for (let round = 0; round < rounds; round++) {
      for (const pool of round % 2 === 0 ? pools : pools.toReversed()) results[pool.library].push(await measure(pool));
    }
    for (const pool of pools) pool.stop();
  }
  return results;
}

/**
 * Repeats `run`, which resolves with its number of locks, until the total has reached `locks`. V8 optimises a function after a number of
 * calls, so after equal times, a slower library would also be the less optimised one.
 */
export async function untilWarm(locks, run) {
  let total = 0;
  do total += await run();
  while (total < locks);
}

const ratios = (rounds, base, figure = 'rate') => rounds.map((round, i) => round[figure] / base[i][figure]);

/** Returns the median of the ratios between two libraries in the same round. */
export const ratioOf = (rounds, base, figure) => median(ratios(rounds, base, figure));

export const interquartileRange = (rounds, base) =>
  [0.25, 0.75].map((share) => number(percentile(ratios(rounds, base), share))).join(' to ');
