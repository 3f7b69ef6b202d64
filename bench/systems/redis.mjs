import { fork } from 'node:child_process';
import { Redis } from 'ioredis';
import { allContenders } from '../contenders/redis/index.mjs';
import { versionsOf } from '../environment.mjs';
import { startProxy } from '../servers/proxy.mjs';
import { startRedis } from '../servers/redis.mjs';
import { temporaryFile } from '../servers/sqlite.mjs';
import { sum } from '../statistics.mjs';
import { execArgv, nodeWorker, Workers } from '../worker-pool.mjs';

const TTL = 30_000;
/** The round-trip time within one cloud region, in ms. */
const LATENCY_MS = 0.5;
const APP = new URL('../contenders/route/app.mjs', import.meta.url);
const LIBRARIES = [
  '@nestjs/core',
  'express',
  'autocannon',
  'murlock',
  '@verrou/core',
  'ioredis',
  'redis-semaphore',
  'redlock',
  'redlock-universal',
];

/** Starts Redis unless a URL is given, and returns the context of its cases: the plan, the contenders and their worker processes. */
export async function openRedis({ url: given, plan }) {
  const { url, stop } = given ? { url: given } : await startRedis();
  const redis = new Redis(url);
  const file = temporaryFile();
  const workersAt =
    (address) =>
    (library, count = 1, ttl = TTL) =>
      new Workers(library, count, () =>
        library === 'nestlock-sqlite'
          ? nodeWorker('sqlite', 'nestlock', file, String(ttl))
          : nodeWorker('redis', library, address, String(ttl)),
      );
  let proxy;
  return {
    plan: { ...plan, ...plan.redis },
    contenders: await allContenders(),
    variants: [{ library: 'nestlock-sqlite', variant: 'SQLite' }],
    server: { system: 'redis', url, ttl: TTL },
    workers: workersAt(url),
    app: (library, flags) => new Workers(library, 1, () => fork(APP, [library, url, ...flags], { execArgv })),

    /** Returns the same context, with all connections going through the proxy. */
    async withLatency() {
      proxy ??= await startProxy(url, LATENCY_MS, (address) => {
        const client = new Redis(address);
        return { ping: () => client.ping(), close: () => client.disconnect() };
      });
      return { ...this, plan: { ...this.plan, ...plan.redisLatency }, workers: workersAt(proxy.url) };
    },

    /** Starts counting commands. Returns a function that computes the total from the results of all processes. */
    async startCount() {
      const before = await scriptCalls(redis);
      return async (results, { isWhole }) => {
        const commands = results.map((result) => result.commands);
        const scripts = sum(commands.map(({ evalsha = 0, eval: whole = 0 }) => evalsha + whole));
        if (isWhole) checkCount(scripts, (await scriptCalls(redis)) - before);
        return sum(commands.flatMap(Object.values));
      };
    },

    async facts() {
      const [, version] = /redis_version:(\S+)/.exec(await redis.info('server'));
      return [
        ...versionsOf(...LIBRARIES),
        ['Redis', version],
        ...(proxy ? [['Median round trip of `PING`', proxy.times]] : []),
      ];
    },

    close() {
      proxy?.stop();
      redis.disconnect();
      stop?.();
    },
  };
}

/** Returns the number of EVAL and EVALSHA calls that Redis has received so far. */
async function scriptCalls(redis) {
  const stats = await redis.info('commandstats');
  const counts = stats.matchAll(/^cmdstat_eval(?:sha)?:calls=(\d+)/gm);
  return sum([...counts].map(([, calls]) => Number(calls)));
}

/**
 * Checks that Redis has counted as many script calls as the workers report. The counts are comparable, because a script cannot call
 * another script. Allows a small difference for background calls around the time of the measurement.
 */
function checkCount(sent, seen) {
  if (Math.abs(sent - seen) <= 2 + seen / 100) return;
  throw new Error(
    `The processes have sent ${sent} scripts, and Redis has run ${seen}: is it busy with something else?`,
  );
}
