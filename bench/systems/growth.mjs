import { Redis } from 'ioredis';
import { versionsOf } from '../environment.mjs';
import { startRedis } from '../servers/redis.mjs';
import { temporaryFile } from '../servers/sqlite.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';
import { openPostgres } from './sql.mjs';

const TTL = 30_000;

/** Starts Redis and PostgreSQL, and returns a context for each store of the growth cases. */
export async function openGrowth({ url: given, plan }) {
  const { url, stop } = given ? { url: given } : await startRedis();
  const postgres = await openPostgres({ plan });
  const redis = new Redis(url);
  const store = (system, address) => ({
    plan,
    workers: (library, count = 1) =>
      new Workers(library, count, () => nodeWorker(system, library, address, String(TTL))),
    startCount: async () => () => NaN,
    serverCpu: () => 0,
  });
  return {
    postgres,
    memory: store('memory', ''),
    sqlite: store('sqlite', temporaryFile()),
    redis: { ...store('redis', url), serverCpu: () => cpuOf(redis) },

    async facts() {
      const [, version] = /redis_version:(\S+)/.exec(await redis.info('server'));
      return [['Redis', version], ...versionsOf('ioredis'), ...(await postgres.facts())];
    },

    close() {
      redis.disconnect();
      stop?.();
      postgres.close();
    },
  };
}

/** Returns the CPU time of the Redis server so far, in µs. */
async function cpuOf(redis) {
  const [[, system], [, user]] = (await redis.info('cpu')).matchAll(/^used_cpu_(?:sys|user):(\S+)/gm);
  return (Number(system) + Number(user)) * 1e6;
}
