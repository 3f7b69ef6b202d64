// The simulated stores must pass the same conformance cases as the real ones.
import { type LockBackendHarness, lockBackendCases } from '../../lib/testing';
import { ALL_CAPABILITIES } from '../backends/memory/harness';
import { nonEmpty } from '../support/non-empty';
import { IS_CI_RUN } from '../support/tier';
import { prepareCopies } from './copies';
import { Process } from './process';
import { STORE_NAMES, type StoreName, STORES } from './stores';
import { prepareLua } from './stores/lua';
import { World } from './world';

/** The cases of `npm run test:ci`. On a real server, a stall can excuse a wrong order in these cases. Virtual time has no stalls. */
const ORDER_CASES = [
  'a waiting exclusive claim holds back later shared ones',
  'shared claims behind an exclusive one that gives up are granted at once',
];

beforeAll(() => Promise.all([prepareCopies(), prepareLua()]));

function harnessOf(name: StoreName, world: World): LockBackendHarness {
  const store = Object.assign(STORES[name](world, 1e6), { commandTimeout: 2_000 });
  let count = 0;
  const connect = (until: Partial<Process['until']> = {}, latency = 0.2) => {
    const owner = new Process(world, count++, { seed: 1, latency, hasOwnClock: false });
    Object.assign(owner.until, until);
    return {
      backend: Object.assign(store.connect(owner), { clock: owner.clock }),
      cut: () => void (owner.until.cut = Infinity),
    };
  };
  return {
    ttl: 3_000,
    advance: (ms) => world.run(world.now + ms),
    connect: async () => connect().backend,
    connectCuttable: async () => connect(),
    async connectSlow(ms) {
      store.commandTimeout = 20_000; // allows for several slow round trips
      return connect({}, 2 * ms).backend; // a message takes at least half of the latency
    },
    unreachable: async () => connect({ refuse: Infinity }).backend,
    residue: async () => [...store.locks()!.keys()],
  };
}

// The memory store is not simulated, so test/backends/memory/conformance.test.ts covers it.
describe.each(STORE_NAMES.filter((name) => name !== 'memory'))('%s', (name) => {
  const capabilities = ALL_CAPABILITIES.filter((each) => each !== 'fifo' || name.startsWith('redis'));
  const cases = lockBackendCases(capabilities).filter((each) => !IS_CI_RUN || ORDER_CASES.includes(each.name));
  test.each(nonEmpty(cases, 'a conformance case'))('$name', async ({ run }) => {
    const world = new World();
    await run(harnessOf(name, world));
    expect([...world.violations]).toEqual([]);
  });
});
