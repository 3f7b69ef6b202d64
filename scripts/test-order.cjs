const { default: Sequencer } = require('@jest/test-sequencer');

/** Matches the slowest test files, in the order in which they start. Most of them spend their time waiting. */
const SLOW = [
  /\/(more-seeds|simulation|package\/clone|package\/readme|nest\/schedule|nest\/types|hung-tests)\.test/,
  /\/test\/(package|sample)\/|\/packed\.test/,
  /\/(conformance|faults)(-\w+)?\.test/,
  /\/test\/(tools\/chaos|compat|cli|simulation|backends\/all)\/|\/earlier-\w+\.test/,
  /\/test\/backends\/(redis\/conformance|zookeeper(?!\/unit))\//,
  /\/test\/backends\/(mongodb\/(access|cli|failover)|sql\/(long-sections|lost-messages|outage|stuck-row))\.test/,
];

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
    const others = sorted.filter((test) => rank(test) < 0);
    const placed = [
      ...slow.map((test, i) => ({ test, at: i / slow.length / 2 })),
      ...others.map((test, i) => ({ test, at: i / others.length })),
    ];
    const mixed = placed.sort((a, b) => a.at - b.at).map(({ test }) => test);
    return [...mixed.filter(needsNewWorker), ...mixed.filter((test) => !needsNewWorker(test))];
  }
};
