import { judged, number } from '../report.mjs';
import { startUncalibratedProxy } from '../servers/proxy.mjs';
import { median } from '../statistics.mjs';
import { casePerStore, stores } from '../systems/stores.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

const LATENCY_MS = 10;
/** The ttl of the lock that is held during a burst, in ms. In ZooKeeper, the session timeout applies instead. */
const HELD_TTL = 3_000;
const WARM_UP = { rounds: 5, calls: 20 };
/** The goals in SQL: statements per call in the large burst, and its duration and memory relative to the small burst. */
const MAX_STATEMENTS = 0.2;
const MAX_GROWTH = 10;

/** One case per store, in which one instance locks many keys at once. */
export const burstCases = casePerStore('burst', burstsOn);

async function burstsOn(bench, store) {
  const { system, url, ttl } = bench.server;
  const proxy = store === stores.sqlite ? undefined : await startUncalibratedProxy(url, LATENCY_MS);
  const startWorker = () => nodeWorker(system, 'nestlock', proxy?.url ?? url, String(ttl), store.strategy ?? '');
  const isZooKeeper = store === stores.zookeeper;
  const heldTtl = isZooKeeper ? ttl : HELD_TTL;
  const methods = isZooKeeper ? ['run'] : ['run', 'once'];

  const rows = [];
  const bursts = [];
  for (const method of methods) {
    const small = await measure(bench, startWorker, { method, heldTtl, calls: bench.plan.burst.small });
    const large = await measure(bench, startWorker, { method, heldTtl, calls: bench.plan.burst.large });
    const title = `${store.title}, ${large.calls.toLocaleString('en-US')} × ${method}`;
    rows.push(outcomeRow(title, system, large));
    if (store.strategy) rows.push(...costRows(title, small, large));
    bursts.push(small, large);
  }

  proxy?.stop();
  return { rows, tables: [tableOf(`${store.title}, many keys at once`, bursts)] };
}

/** Runs each round in a new process, because the peak memory of a process never falls. */
async function measure(bench, startWorker, burst) {
  const rounds = [];
  for (let round = 0; round < bench.plan.burst.rounds; round++) {
    const pool = new Workers('nestlock', 1, startWorker);
    for (let i = 0; i < WARM_UP.rounds; i++) await pool.call('burstOfKeys', { ...burst, calls: WARM_UP.calls });

    const count = await bench.startCount();
    const results = await pool.call('burstOfKeys', burst);
    const statements = await count(results, { isWhole: false });
    rounds.push({ ...results[0], statements });
    pool.stop();
  }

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

function outcomeRow(title, system, { failed, lost }) {
  const row = { title: `${title}: failures, lost locks`, nestlock: `${failed}, ${lost}`, result: '–' };
  if (system === 'zookeeper') return row;
  if (system === 'mongodb') return { ...row, goal: 'any, 0', met: lost === 0 };
  return { ...row, goal: '0, 0', met: failed === 0 && lost === 0 };
}

function costRows(title, small, large) {
  const growthRow = (name, figure, unit) => {
    const ratio = large[figure] / small[figure];
    return {
      title: `${title}: ${name}`,
      nestlock: `${number(large[figure])} ${unit}`,
      against: `${small.calls} calls: ${number(small[figure])} ${unit}`,
      result: `${number(ratio)} ×`,
      ...judged(ratio, '≤', MAX_GROWTH),
    };
  };

  const statementsRow = {
    title: `${title}: statements per call`,
    nestlock: number(large.perCall),
    result: '–',
    goal: `≤ ${number(MAX_STATEMENTS)}`,
    met: large.perCall <= MAX_STATEMENTS,
  };
  return [statementsRow, growthRow('duration', 'ms', 'ms'), growthRow('peak memory', 'memory', 'MB')];
}

function tableOf(title, bursts) {
  return {
    title,
    head: ['method', 'calls', 'failed', 'lost locks', 'ms', 'statements per call', 'MB before', 'peak MB'],
    body: bursts.map(({ method, calls, failed, lost, ms, perCall, memoryBefore, memory }) => [
      method,
      ...[calls, failed, lost].map(String),
      number(ms),
      Number.isNaN(perCall) ? '–' : number(perCall),
      number(memoryBefore),
      number(memory),
    ]),
  };
}
