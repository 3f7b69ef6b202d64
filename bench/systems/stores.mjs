import { openMongo } from './mongodb.mjs';
import { openRedis } from './redis.mjs';
import { openMysql, openPostgres } from './sql.mjs';
import { openZooKeeper } from './zookeeper.mjs';
import { temporaryFile } from '../servers/sqlite.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

const TTL = 30_000;

/**
 * The shared stores, by their name in a case. `select` chooses one of several deployments, and `strategy` follows the name of a
 * SQL contender.
 */
export const stores = {
  redis: { title: 'Redis', open: openRedis },
  zookeeper: { title: 'ZooKeeper', open: openZooKeeper },
  postgres: { title: 'PostgreSQL', open: openPostgres, strategy: 'lease' },
  mysql: { title: 'MariaDB', open: openMysql, strategy: 'lease' },
  mongodb: { title: 'MongoDB replica set', open: openMongo, select: (system) => system.replicaSet },
  'mongodb-standalone': { title: 'MongoDB standalone', open: openMongo, select: (system) => system.standalone },
  sqlite: { title: 'SQLite', open: openSqlite },
};

/** Returns one case for each store, named `<prefix>-<store>`, which calls `run(bench, store)`. */
export function casePerStore(prefix, run) {
  const caseOn = (store) => (section) => section.use(store, (bench) => run(bench, store));
  return Object.fromEntries(Object.entries(stores).map(([name, store]) => [`${prefix}-${name}`, caseOn(store)]));
}

/** Returns the context of a section that covers all stores. Each store runs only during its own case. */
export function openStores(options) {
  const facts = new Map();
  return {
    async use({ open, select = (system) => system, strategy }, run) {
      const system = await open(options);
      try {
        const bench = select(system);
        const workers = (library, count) => {
          const pool = bench.workers(strategy ? `${library} ${strategy}` : library, count);
          pool.library = library;
          return pool;
        };
        const result = await run({ ...bench, workers });

        for (const [name, value] of await system.facts()) facts.set(name, value);
        return result;
      } finally {
        await system.close();
      }
    },
    facts: () => [...facts],
    close() {},
  };
}

function openSqlite({ plan }) {
  const file = temporaryFile();
  return {
    plan,
    server: { system: 'sqlite', url: file, ttl: TTL },
    workers: (library, count = 1) =>
      new Workers(library, count, () => nodeWorker('sqlite', library, file, String(TTL))),
    startCount: async () => () => NaN,
    facts: () => [],
    close() {},
  };
}
