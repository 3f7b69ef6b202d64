import { now } from '../clock.mjs';
import { number } from '../report.mjs';
import { alternate, interquartileRange, ratioOf } from '../rounds.mjs';
import { median } from '../statistics.mjs';

const CONNECTIONS = 32;
const LIBRARIES = ['nestlock', 'murlock', 'no-lock', 'unlocked'];

/**
 * Compares a Nest route that locks a new key per request with the same route under murlock, and without a lock. Also compares the route
 * without a lock in applications with and without `LockModule`.
 */
export async function route(bench, { title, goal, unlockedGoal }) {
  const { warmUpRequests, requests, ...repetitions } = bench.plan.route;
  const rounds = await alternate(LIBRARIES, {
    ...repetitions,
    workersOf: bench.app,
    warmUp: (app) => load(app, warmUpRequests),
    measure: (app) => load(app, requests),
  });
  const medianOf = (library, figure) => median(rounds[library].map((round) => round[figure]));
  const row = (suffix, own, rival, { figure = 'rate', unit = '/s', atLeast } = {}) => {
    const ratio = ratioOf(rounds[own], rounds[rival], figure);
    return {
      title: title + suffix,
      nestlock: `${number(medianOf(own, figure))}${unit}`,
      against: `${rival} ${number(medianOf(rival, figure))}${unit}`,
      result: `${number(ratio)} ×`,
      ...(atLeast && { goal: `≥ ${number(atLeast)} ×`, met: ratio >= atLeast }),
    };
  };
  return {
    rows: [
      row(', without a lock', 'unlocked', 'no-lock', { atLeast: unlockedGoal }),
      row('', 'nestlock', 'murlock', { atLeast: goal }),
      row('', 'nestlock', 'no-lock'),
      row(': app CPU time per request', 'nestlock', 'murlock', { figure: 'cpu', unit: ' µs' }),
    ],
    tables: [
      {
        title,
        head: ['library', 'requests/s', 'ratio to murlock', 'interquartile range', 'app CPU time per request, µs'],
        body: LIBRARIES.map((library) => [
          library,
          number(medianOf(library, 'rate')),
          number(ratioOf(rounds[library], rounds.murlock)),
          interquartileRange(rounds[library], rounds.murlock),
          number(medianOf(library, 'cpu')),
        ]),
      },
    ],
  };
}

let orders = 0;

/** Sends a fixed number of requests: at the end of a fixed duration, autocannon would abort the pending ones. */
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
