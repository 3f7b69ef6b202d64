const { default: Sequencer } = require('@jest/test-sequencer');

/** Matches the slowest test files, in the order in which they start. Most of them spend their time waiting. */
const SLOW = [
  /\/(more-seeds|simulation|package\/clone|package\/readme|nest\/schedule|nest\/types|hung-tests)\.test/,
  /\/test\/(package|sample)\/|\/packed\.test/,
  /\/(mongodb\/failover|zookeeper\/(closing|ensemble)|lost-messages|sentinel|sql\/(long-sections|outage|stuck-row))\.test/,
  /\/(conformance|faults)(-\w+)?\.test/,
  /\/test\/(tools\/chaos|compat|cli|simulation|backends\/all)\/|\/earlier-\w+\.test/,
  /\/test\/backends\/(redis\/conformance|zookeeper(?!\/unit))\//,
];

/** Matches the files that start servers. The others are short and need only CPU time, so they can fill the end of the run. */
const startsServers = ({ path }) => /\/test\/(backends|docs)\/(?!.*\/unit\/)/.test(path);

/**
 * Matches the memory leak test, which must run first, in a new Jest worker. The test forces about 100 garbage collections, and each takes
 * ten times longer once earlier test files have grown the worker's heap.
 */
const needsNewWorker = ({ path }) => path.endsWith('unit/memory-leaks.test.ts');

/** Spreads the slow files over the first half of the run, so that both cores stay busy and no slow file runs alone at the end. */
module.exports = class extends Sequencer {
  sort(tests) {
    const rank = ({ path }) => SLOW.findIndex((pattern) => pattern.test(path));
    const sorted = [...super.sort(tests)];
    const slow = sorted.filter((test) => rank(test) >= 0).sort((a, b) => rank(a) - rank(b));
    const notSlow = sorted.filter((test) => rank(test) < 0);
    const others = [...notSlow.filter(startsServers), ...notSlow.filter((test) => !startsServers(test))];
    const placed = [
      ...slow.map((test, i) => ({ test, at: i / slow.length / 2 })),
      ...others.map((test, i) => ({ test, at: i / others.length })),
    ];
    const mixed = placed.sort((a, b) => a.at - b.at).map(({ test }) => test);
    return [...mixed.filter(needsNewWorker), ...mixed.filter((test) => !needsNewWorker(test))];
  }
};
