import { now } from '../clock.mjs';
import { judged, number } from '../report.mjs';
import { alternate, interquartileRange, ratioOf } from '../rounds.mjs';
import { median } from '../statistics.mjs';

const CONNECTIONS = 32;

/** Compares a Nest route without a lock in applications with and without `LockModule`, and the baseline with itself. */
export function unlockedRoute(bench, row) {
  const libraries = ['unlocked', 'no-lock', 'no-interceptor', 'control'];
  return compare(bench, { ...row, libraries, plan: bench.plan.unlockedRoute });
}

/** Compares a Nest route that locks a new key per request with the same route under murlock, and without a lock. */
export const route = (bench, row) =>
  compare(bench, { ...row, libraries: ['nestlock', 'murlock', 'no-lock'], plan: bench.plan.route });

/** Compares the request rate of the first of the `libraries` with the others. `goal` is the minimum ratio to the second library. */
async function compare(bench, { title, goal, libraries, flags = [], plan }) {
  const { warmUpRequests, requests, ...repetitions } = plan;
  const [own, base, ...others] = libraries;
  const rounds = await alternate(libraries, {
    ...repetitions,
    workersOf: (library) => bench.app(library, flags),
    warmUp: (app) => load(app, warmUpRequests),
    measure: (app) => load(app, requests),
  });
  const medianOf = (library, figure) => median(rounds[library].map((round) => round[figure]));
  const row = (suffix, rival, figure, unit) => ({
    title: title + suffix,
    nestlock: `${number(medianOf(own, figure))}${unit}`,
    against: `${rival} ${number(medianOf(rival, figure))}${unit}`,
    result: `${number(ratioOf(rounds[own], rounds[rival], figure))} ×`,
  });
  return {
    rows: [
      { ...row('', base, 'rate', '/s'), ...judged(ratioOf(rounds[own], rounds[base]), '≥', goal) },
      ...others.map((other) => row('', other, 'rate', '/s')),
      row(': app CPU time per request', base, 'cpu', ' µs'),
    ],
    tables: [
      {
        title,
        head: ['library', 'requests/s', `ratio to ${base}`, 'interquartile range', 'app CPU time per request, µs'],
        body: libraries.map((library) => [
          library,
          number(medianOf(library, 'rate')),
          number(ratioOf(rounds[library], rounds[base])),
          interquartileRange(rounds[library], rounds[base]),
          number(medianOf(library, 'cpu')),
        ]),
      },
    ],
  };
}

let orders = 0;

/**
 * Sends `amount` HTTP requests to the app. The load is limited by count, because autocannon aborts the pending requests at the end of a
 * time limit.
 */
async function load(app, amount) {
  const { default: autocannon } = await import('autocannon');
  const [before] = await app.call('status');
  const requests = [{ method: 'POST', setupRequest: (request) => ({ ...request, path: `/orders/${++orders}/pay` }) }];
  const run = autocannon({
    url: `http://127.0.0.1:${before.port}`,
    requests,
    connections: CONNECTIONS,
    amount,
    sampleInt: 20,
  });
  const started = now();
  let finished;
  run.on('response', () => (finished = now()));
  const { '2xx': succeeded, non2xx, errors } = await run;
  if (succeeded !== amount || errors > 0)
    throw new Error(
      `${app.library}: ${succeeded} of ${amount} requests succeeded (${non2xx} non-2xx, ${errors} errors)`,
    );
  const [after] = await app.call('status');
  return { rate: (amount / (finished - started)) * 1e3, cpu: (after.cpu - before.cpu) / amount };
}
