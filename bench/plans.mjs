// A plan sets the durations (in ms) and repetitions of all benchmark cases.
// `pairs` sets the rounds and process restarts of uncontended comparisons with a goal, and `sidePairs` of comparisons without a goal.
// `patienceMs` is how long the runner waits for the last caller of a contended round.
// Each process warms up in steps of `warmUpMs` until it has run `warmUpLocks` locks. The `contest…` values apply to contended cases.
// `redis`, `zookeeper` and `mongodb` override the plan for these stores: Java warms up slowly, and a majority write takes milliseconds.

/** `warmUpDelay` is the retry delay of polling contenders during the warm-up: 100 callers that poll faster overload the server. */
const mongodb = { warmUpKeys: 16, contestWarmUpMs: 2_000, warmUpDelay: 400, patienceMs: 30_000 };
const zookeeper = { warmUpMs: 6_000, warmUpKeys: 16, contestWarmUpMs: 4_000, usedKeys: true };

const quick = {
  name: 'quick',
  roundMs: 200,
  warmUpMs: 1_500,
  warmUpLocks: 0,
  warmUpKeys: 1,
  contestWarmUpMs: 1_500,
  contestWarmUpLocks: 0,
  pairs: { rounds: 6, restarts: 1 },
  sidePairs: { rounds: 3, restarts: 0 },
  rounds: 3,
  defaultRounds: 1,
  sideRounds: 1,
  patienceMs: 1_000,
  counted: { ttl: 6_000 },
  allRivals: false,
  route: { warmUpRequests: 4_000, requests: 1_000, rounds: 6, restarts: 0 },
  unlockedRoute: { warmUpRequests: 4_000, requests: 1_000, rounds: 12, restarts: 0 },
  burst: { small: 500, large: 5_000, huge: 10_000, rounds: 3 },
  fleet: { roundMs: 15_000, rounds: 2 },
  releasePairs: { rounds: 16, restarts: 1 },
  hotRow: { rounds: 5, roundMs: 300 },
  redis: { warmUpLocks: 5_000 },
  growth: { calls: 1_000, onceItems: 200, rounds: 1, roundMs: 2_000, warmUpMs: 2_000, limitMs: 10_000 },
  zookeeper: { ...zookeeper, pairs: { rounds: 12, restarts: 0 } },
  mongodb: { ...mongodb, roundMs: 500, warmUpMs: 3_000, pairs: { rounds: 12, restarts: 0 }, rounds: 3 },
};

const long = {
  ...quick,
  name: 'long',
  roundMs: 300,
  warmUpLocks: 3_000,
  redis: { warmUpLocks: 20_000, contestWarmUpLocks: 2_000 },
  // A starved process waits for the whole round, so longer rounds show more of its wait.
  redisLatency: { roundMs: 1_000, pairs: { rounds: 8, restarts: 1 } },
  pairs: { rounds: 8, restarts: 2 },
  sidePairs: { rounds: 6, restarts: 0 },
  rounds: 7,
  sideRounds: 3,
  patienceMs: 2_000,
  counted: { ttl: 10_000, rivalMs: 2_000 },
  allRivals: true,
  route: { warmUpRequests: 10_000, requests: 2_500, rounds: 10, restarts: 1 },
  // This case needs many rounds, because the difference between apps with and without `LockModule` is small.
  unlockedRoute: { warmUpRequests: 20_000, requests: 1_500, rounds: 20, restarts: 5 },
  fleet: { roundMs: 25_000, rounds: 3 },
  releasePairs: { rounds: 20, restarts: 3 },
  hotRow: { rounds: 13, roundMs: 400 },
  growth: { ...quick.growth, rounds: 3, warmUpMs: 4_000, limitMs: 20_000 },
  zookeeper: { ...zookeeper, pairs: { rounds: 12, restarts: 1 } },
  mongodb: { ...mongodb, roundMs: 1_000, warmUpMs: 6_000, pairs: { rounds: 12, restarts: 2 }, rounds: 7 },
};

const once = { rounds: 1, restarts: 0 };

/** A minimal plan that only checks that the benchmark cases run. */
const smoke = {
  ...quick,
  name: 'smoke',
  roundMs: 100,
  warmUpMs: 50,
  contestWarmUpMs: 50,
  pairs: once,
  sidePairs: once,
  rounds: 1,
  defaultRounds: 0,
  patienceMs: 30_000,
  counted: { ttl: 6_000 },
  route: { ...once, warmUpRequests: 64, requests: 64 },
  unlockedRoute: { ...once, warmUpRequests: 64, requests: 64 },
  burst: { small: 5, large: 50, huge: 100, rounds: 1 },
  fleet: { roundMs: 100, rounds: 1 },
  releasePairs: once,
  hotRow: { rounds: 1, roundMs: 50 },
  growth: { calls: 10, onceItems: 20, rounds: 1, roundMs: 200, warmUpMs: 50, limitMs: 30_000 },
  redis: {},
  zookeeper: { usedKeys: true },
  mongodb: { ...mongodb, contestWarmUpMs: 50 },
};

export const plans = { quick, long, smoke };
