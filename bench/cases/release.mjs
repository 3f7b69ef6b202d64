import { RELEASE } from '../release.mjs';
import { judged, number } from '../report.mjs';
import { interquartileRange, ratioOf } from '../rounds.mjs';
import { median } from '../statistics.mjs';
import { casePerStore, stores } from '../systems/stores.mjs';
import { problemsOf } from './hot-key.mjs';
import { contended, poolsOf } from './measure-contention.mjs';
import { uncontended } from './uncontended.mjs';

/** The minimum ratio to the throughput of the release. */
const GOAL = 0.95;
const CONTENDERS = [{ library: 'nestlock' }, { library: RELEASE }];

const PROCESS = { title: 'hot key, 1 process × 50', processes: 1, waiters: 50, bursts: true };
const PROCESSES = { title: 'hot key, 4 processes × 25', processes: 4, waiters: 25, bursts: true };
const HANDOVER = { title: 'hot key, 8 processes × 1', processes: 8, waiters: 1, bursts: false };

/** The hot-key cases and the uncontended cases of SQL and ZooKeeper, with the release as the only other contender. */
export const releaseCases = casePerStore('release', compareOn);

async function compareOn(bench, store) {
  const results = [];
  const workloads = store === stores.redis ? [PROCESS, PROCESSES, HANDOVER] : [PROCESS, PROCESSES];
  for (const workload of workloads) {
    results.push(await hotKey(bench, { ...workload, title: `${store.title}, ${workload.title}` }));
  }

  if (store.strategy === 'lease' || store === stores.zookeeper) {
    const comparison = { against: { library: RELEASE, name: `${RELEASE}:` }, goal: GOAL };
    const paired = { ...bench, plan: { ...bench.plan, pairs: bench.plan.releasePairs } };
    results.push(
      await uncontended(paired, { title: `${store.title}, uncontended, sequential`, keys: 1, ...comparison }),
    );
    results.push(
      await uncontended(paired, { title: `${store.title}, uncontended, 64 concurrent`, keys: 64, ...comparison }),
    );
  }

  const all = (name) => results.flatMap((result) => result[name] ?? []);
  return { rows: all('rows'), tables: all('tables'), problems: all('problems') };
}

async function hotKey(bench, { title, processes, ...shape }) {
  const { rounds, restarts } = bench.plan.releasePairs;
  const nestlock = [];
  const release = [];
  const problems = [];
  for (let start = 0; start <= restarts; start++) {
    const pools = poolsOf(bench, CONTENDERS, processes);
    const figures = await contended(bench, { contenders: CONTENDERS, pools, rounds, sectionMs: 0, ...shape });
    for (const pool of pools.values()) pool.stop();

    nestlock.push(...figures[0].rounds);
    release.push(...figures[1].rounds);
    problems.push(...problemsOf(figures));
  }

  const rateOf = (results) => number(median(results.map(({ rate }) => rate)));
  const ratio = ratioOf(nestlock, release);
  const row = {
    title,
    nestlock: `${rateOf(nestlock)}/s`,
    against: `${RELEASE}: ${rateOf(release)}/s`,
    result: `${number(ratio)} × (${interquartileRange(nestlock, release)})`,
    ...judged(ratio, '≥', GOAL),
  };
  return { rows: [row], problems };
}
