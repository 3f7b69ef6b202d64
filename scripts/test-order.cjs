const { default: Sequencer } = require('@jest/test-sequencer');

/** The folders whose files take longest, which is mostly waiting. */
const LONGEST = ['package', 'demo', 'chaos', 'compat', 'conformance', 'variants', 'faults', 'zookeeper'];

/** This file forces about 200 garbage collections. It runs first, because a used worker's large heap makes each ten times slower. */
const needsNewWorker = ({ path }) => path.endsWith('leftovers.test.ts');

/** Mixes the longest files, in this order, with the others: so both cores have work until the end, and no long file ends alone. */
module.exports = class extends Sequencer {
  sort(tests) {
    const rank = ({ path }) => LONGEST.findIndex((folder) => path.includes(`/test/${folder}/`));
    const sorted = [...super.sort(tests)];
    const long = sorted.filter((test) => rank(test) >= 0).sort((a, b) => rank(a) - rank(b));
    const others = sorted.filter((test) => rank(test) < 0);
    const placed = [long, others].flatMap((list) => list.map((test, i) => ({ test, at: i / list.length })));
    const mixed = placed.sort((a, b) => a.at - b.at).map(({ test }) => test);
    return [...mixed.filter(needsNewWorker), ...mixed.filter((test) => !needsNewWorker(test))];
  }
};
