import { guard } from '../report.mjs';
import { hotKeyBursts } from './hot-key.mjs';
import { countedCycle } from './uncontended.mjs';

export const mongoCases = {
  'mongodb-cycle': ({ replicaSet }) => freeLock(replicaSet, 'Replica set', 0.9),
  'mongodb-processes': ({ replicaSet }) =>
    hotKey(replicaSet, 'Replica set', { waiters: 25, goal: 1, delays: { short: 200, medium: 400, long: 800 } }),
  'mongodb-handover': ({ replicaSet }) =>
    hotKey(replicaSet, 'Replica set', { waiters: 1, delays: { short: 1, medium: 5, long: 25 } }),
  'mongodb-standalone-cycle': ({ standalone }) => freeLock(standalone, 'Standalone', guard(0.5)),
  'mongodb-standalone-processes': ({ standalone }) =>
    hotKey(standalone, 'Standalone', { waiters: 25, goal: 1, delays: { short: 50, medium: 150, long: 450 } }),
};

const freeLock = (bench, name, goal) =>
  countedCycle(bench, { title: `${name}: uncontended, sequential`, rivals: bench.rivals, goal, requestGoal: 2.1 });

/** Runs each rival with each of the retry `delays` (ms), because the best delay depends on the load and on the machine. */
function hotKey(bench, name, { waiters, goal, delays }) {
  const withEachDelay = (library) =>
    Object.entries(delays).map(([setting, retryDelay]) => ({ library, setting, retryDelay }));
  const contenders = [{ library: 'nestlock' }, ...bench.rivals.flatMap(withEachDelay)];
  const title = `${name}: hot key, 4 processes × ${waiters}`;
  return hotKeyBursts({ ...bench, contenders }, { title, processes: 4, waiters, goal });
}
