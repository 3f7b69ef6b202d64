import { JavaWorker } from '../java.mjs';
import { judged, number } from '../report.mjs';
import { startUncalibratedProxy } from '../servers/proxy.mjs';
import { median } from '../statistics.mjs';
import { casePerStore, stores } from '../systems/stores.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

const LATENCY_MS = 10;
/** The ttl of the lock that is held during a burst, in ms. In ZooKeeper, the session timeout applies instead. */
const HELD_TTL = 3_000;
const WARM_UP = { rounds: 5, calls: 20 };
/** The most statements per call in the large burst in SQL. */
const MAX_STATEMENTS = 0.2;
/** The longest duration and the most memory of the large burst, relative to the small burst. */
const MAX_GROWTH = { sql: { ms: 10, memory: 10 }, zookeeper: { ms: 12, memory: 4 } };
/** The longest duration of the large burst on ZooKeeper, relative to Curator's. */
const MAX_OF_CURATOR = 0.6;

/** One case per store, in which one instance locks many keys at once. */
export const burstCases = casePerStore('burst', burstsOn);

async function burstsOn(bench, store) {
  const { system, url, ttl } = bench.server;
  const proxy = store === stores.sqlite ? undefined : await startUncalibratedProxy(url, LATENCY_MS);
  const address = proxy?.url ?? url;
  const startWorker = (library) =>
    library === 'curator'
      ? new JavaWorker(library, address, String(ttl))
      : nodeWorker(system, library, address, String(ttl), store.strategy ?? '');

  const measureAll = store === stores.zookeeper ? besideCurator : runAndOnce;
  const { rows, bursts } = await measureAll({ ...bench, startWorker }, store);

  proxy?.stop();
  return { rows, tables: [tableOf(`${store.title}, many keys at once`, bursts)] };
}

async function runAndOnce(bench, store) {
  const rows = [];
  const bursts = [];
  for (const method of ['run', 'once']) {
    const burstOf = (calls) => ({ library: 'nestlock', method, heldTtl: HELD_TTL, calls });
    const [small] = await measure(bench, [burstOf(bench.plan.burst.small)]);
    const [large] = await measure(bench, [burstOf(bench.plan.burst.large)]);

    const title = titleOf(store, large);
    rows.push(outcomeRow(title, bench.server.system, large));
    if (store.strategy) rows.push(statementsRow(title, large), ...growthRows(title, small, large, MAX_GROWTH.sql));
    bursts.push(small, large);
  }
  return { rows, bursts };
}

/** Measures ZooKeeper, which has no `once`. */
async function besideCurator(bench, store) {
  const { system, ttl } = bench.server;
  const sizes = bench.plan.burst;
  const burstOf = (calls, library = 'nestlock') => ({ library, method: 'run', heldTtl: ttl, calls });

  // The server's JIT compiler needs a burst to warm up. A cold server would slow the small burst most, and hide the growth.
  await measureOnce(bench, burstOf(sizes.huge));
  const contenders = [burstOf(sizes.small), burstOf(sizes.large), burstOf(sizes.large, 'curator'), burstOf(sizes.huge)];
  const bursts = await measure(bench, contenders);
  const [small, large, curator, huge] = bursts;

  const title = titleOf(store, large);
  const ratio = large.ms / curator.ms;
  const curatorRow = {
    title: `${title}: duration, compared with Curator`,
    nestlock: `${number(large.ms)} ms`,
    against: `Curator: ${number(curator.ms)} ms`,
    result: `${number(ratio)} ×`,
    ...judged(ratio, '≤', MAX_OF_CURATOR),
  };
  const rows = [
    outcomeRow(title, system, large),
    curatorRow,
    ...growthRows(title, small, large, MAX_GROWTH.zookeeper),
    outcomeRow(titleOf(store, huge), system, huge),
  ];
  return { rows, bursts };
}

/** Measures the bursts in alternating rounds, and returns the figures of each. */
async function measure(bench, bursts) {
  const rounds = bursts.map(() => []);
  for (let round = 0; round < bench.plan.burst.rounds; round++) {
    for (const [i, burst] of bursts.entries()) rounds[i].push(await measureOnce(bench, burst));
  }
  return bursts.map((burst, i) => summaryOf(burst, rounds[i]));
}

/** Runs the burst in a new process, because the peak memory of a process never falls. */
async function measureOnce(bench, burst) {
  const pool = new Workers(burst.library, 1, () => bench.startWorker(burst.library));
  for (let i = 0; i < WARM_UP.rounds; i++) await pool.call('burstOfKeys', { ...burst, calls: WARM_UP.calls });

  const count = await bench.startCount();
  const results = await pool.call('burstOfKeys', burst);
  const statements = await count(results, { isWhole: false });
  pool.stop();
  return { ...results[0], statements };
}

function summaryOf(burst, rounds) {
  const all = (name) => rounds.map((round) => round[name]);
  return {
    ...burst,
    failed: Math.max(...all('failed')),
    lost: Math.max(...all('lost')),
    ms: median(all('ms')),
    perCall: median(all('statements')) / burst.calls,
    memory: median(all('memory')),
    memoryBefore: median(all('memoryBefore')),
  };
}

function titleOf(store, { calls, method }) {
  return `${store.title}, ${calls.toLocaleString('en-US')} × ${method}`;
}

function outcomeRow(title, system, { failed, lost }) {
  const row = { title: `${title}: failures, lost locks`, nestlock: `${failed}, ${lost}`, result: '–' };
  if (system === 'mongodb') return { ...row, goal: 'any, 0', met: lost === 0 };
  return { ...row, goal: '0, 0', met: failed === 0 && lost === 0 };
}

function growthRows(title, small, large, limits) {
  const growthRow = (name, figure, unit) => {
    const ratio = large[figure] / small[figure];
    return {
      title: `${title}: ${name}`,
      nestlock: `${number(large[figure])} ${unit}`,
      against: `${small.calls} calls: ${number(small[figure])} ${unit}`,
      result: `${number(ratio)} ×`,
      ...judged(ratio, '≤', limits[figure]),
    };
  };

  return [growthRow('duration', 'ms', 'ms'), growthRow('peak memory', 'memory', 'MB')];
}

function statementsRow(title, large) {
  return {
    title: `${title}: statements per call`,
    nestlock: number(large.perCall),
    result: '–',
    goal: `≤ ${number(MAX_STATEMENTS)}`,
    met: large.perCall <= MAX_STATEMENTS,
  };
}

function tableOf(title, bursts) {
  return {
    title,
    head: ['method', 'calls', 'failed', 'lost locks', 'ms', 'statements per call', 'MB before', 'peak MB'],
    body: bursts.map(({ library, method, calls, failed, lost, ms, perCall, memoryBefore, memory }) => [
      library === 'curator' ? 'Curator' : method,
      ...[calls, failed, lost].map(String),
      number(ms),
      Number.isNaN(perCall) ? '–' : number(perCall),
      number(memoryBefore),
      number(memory),
    ]),
  };
}
