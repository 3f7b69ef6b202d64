const { default: Sequencer } = require('@jest/test-sequencer');

/**
 * The groups of slow test files. The files of a group start at even intervals, within the fraction `until` of all files. The groups are
 * interleaved, because the cores would be idle if all workers ran files that only wait.
 */
const SLOW = [
  {
    until: 0,
    pattern: /\/(more-seeds|simulation|package\/clone|package\/readme|nest\/schedule|nest\/types|hung-tests)\.test/,
  },
  { until: 0.3, pattern: /\/test\/(package|sample)\/|\/packed\.test/ },
  { until: 0.3, pattern: /\/(mongodb\/failover|zookeeper\/(closing|ensemble)|lost-messages|sentinel)\.test/ },
  {
    until: 0.3,
    pattern: /\/sql\/(long-sections|outage|stuck-row)\.test|\/(conformance|faults)(-\w+)?\.test/,
  },
  { until: 0.3, pattern: /\/test\/(tools\/chaos|compat|cli|simulation|backends\/all)\/|\/earlier-\w+\.test/ },
  { until: 0.4, pattern: /\/test\/backends\/(redis\/conformance|zookeeper(?!\/unit))\// },
];

/** Matches the files that start servers. The others are short and need only CPU time, so they can fill the end of the run. */
const startsServers = ({ path }) => /\/test\/(backends|docs)\/(?!.*\/unit\/)/.test(path);

/**
 * Matches the memory leak test, which must run first, in a new Jest worker. The test forces about 100 garbage collections, and each takes
 * ten times longer once earlier test files have grown the worker's heap.
 */
const needsNewWorker = ({ path }) => path.endsWith('unit/memory-leaks.test.ts');

/** Gives the files evenly spaced positions from 0 to `until`. */
const spread = (tests, until) => tests.map((test, i) => ({ test, at: (until * i) / tests.length }));

/** Orders the files so that the cores stay busy, and no slow file runs alone at the end. */
module.exports = class extends Sequencer {
  sort(tests) {
    const sorted = [...super.sort(tests)];
    const groupOf = ({ path }) => SLOW.find(({ pattern }) => pattern.test(path));
    const filesOf = (group) => sorted.filter((test) => groupOf(test) === group);
    const notSlow = filesOf(undefined);
    const others = [...notSlow.filter(startsServers), ...notSlow.filter((test) => !startsServers(test))];
    const placed = [...SLOW.flatMap((group) => spread(filesOf(group), group.until)), ...spread(others, 1)];
    const mixed = placed.sort((a, b) => a.at - b.at).map(({ test }) => test);
    return [...mixed.filter(needsNewWorker), ...mixed.filter((test) => !needsNewWorker(test))];
  }
};
