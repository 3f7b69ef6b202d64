/** `warmUpDelay` is the retry delay of polling contenders during the warm-up: 100 callers that poll faster overload the server. */
const mongodb = { warmUpKeys: 16, contestWarmUpMs: 2_000, warmUpDelay: 400, patienceMs: 30_000 };

/**
 * How long things take, in ms, and how often they are done. `zookeeper` is what is different there: Java takes long to warm
 * up, and a lock that is used for the first time costs more than later. `mongodb` has longer rounds, because a majority
 * write takes milliseconds.
 */
export const plans = {
  quick: {
    name: 'quick',
    roundMs: 200,
    warmUpMs: 1_500,
    warmUpKeys: 1,
    contestWarmUpMs: 1_500,
    pairs: { rounds: 6, restarts: 1 },
    rivalRounds: { rounds: 3, restarts: 0 },
    rounds: 3,
    defaultRounds: 1,
    sideRounds: 1,
    patienceMs: 1_000,
    counted: { ttl: 6_000 },
    allRivals: false,
    route: { warmUpRequests: 4_000, requests: 1_000, rounds: 6, restarts: 0 },
    hotRow: { rounds: 5, roundMs: 300 },
    zookeeper: {
      warmUpMs: 6_000,
      warmUpKeys: 16,
      contestWarmUpMs: 4_000,
      usedKeys: true,
      pairs: { rounds: 12, restarts: 0 },
    },
    mongodb: { ...mongodb, roundMs: 500, warmUpMs: 3_000, pairs: { rounds: 12, restarts: 0 }, rounds: 3 },
  },
  long: {
    name: 'long',
    roundMs: 300,
    warmUpMs: 3_000,
    warmUpKeys: 1,
    contestWarmUpMs: 1_500,
    pairs: { rounds: 20, restarts: 4 },
    rivalRounds: { rounds: 10, restarts: 1 },
    rounds: 9,
    defaultRounds: 3,
    sideRounds: 3,
    patienceMs: 15_000,
    counted: { ttl: 30_000, rivalMs: 5_000 },
    allRivals: true,
    route: { warmUpRequests: 10_000, requests: 3_000, rounds: 8, restarts: 2 },
    hotRow: { rounds: 15, roundMs: 500 },
    zookeeper: {
      warmUpMs: 15_000,
      warmUpKeys: 16,
      contestWarmUpMs: 10_000,
      usedKeys: true,
      pairs: { rounds: 20, restarts: 2 },
    },
    mongodb: { ...mongodb, roundMs: 1_000, warmUpMs: 6_000, pairs: { rounds: 12, restarts: 2 }, rounds: 7 },
  },
};
