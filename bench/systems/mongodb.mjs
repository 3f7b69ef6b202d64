import { require } from 'tsx/cjs/api';
import { versionsOf } from '../environment.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

const TTL = 30_000;

/** Starts a replica set of three members and a standalone server. Each case runs on one of the two. */
export async function openMongo({ plan }) {
  // Reuse the server helpers of the tests. The helpers also install mongod, for which Debian has no package.
  const { startMongo, startReplicaSet } = require('../../test/support/servers/mongodb.ts', import.meta.url);
  const [set, server] = await Promise.all([startReplicaSet(), startMongo()]);
  const mongoPlan = { ...plan, ...plan.mongodb };
  const primary = await set.primary();
  return {
    replicaSet: {
      ...deployment(`${set.url}&w=majority`, mongoPlan, ['bare', 'bare retryWrites=false', 'mongo-locks']),
      server: { system: 'mongodb', url: primary.url, ttl: TTL }, // with the set's URL, the driver would bypass a proxy
    },
    // A standalone server has no retryable writes, so the rival 'bare retryWrites=false' is omitted.
    standalone: deployment(`${server.url}&w=1&journal=true`, mongoPlan, ['bare', 'mongo-locks']),

    async facts() {
      const { version } = await server.command({ buildInfo: 1 });
      return [['MongoDB', version], ...versionsOf('mongodb', 'mongo-locks')];
    },

    close: () => Promise.all([set.stop(), server.stop()]),
  };
}

/**
 * Returns the benchmark context for one MongoDB deployment.
 *
 * @param rivals - file names in contenders/mongodb, each optionally followed by a space and a connection string option
 */
function deployment(url, plan, rivals) {
  return {
    plan,
    rivals,
    server: { system: 'mongodb', url, ttl: TTL },
    workers(library, count = 1) {
      const [file, ...options] = library.split(' ');
      const address = [url, ...options].join('&');
      return new Workers(library, count, () => nodeWorker('mongodb', file, address, String(TTL)));
    },

    async startCount() {
      return async (results) => results.reduce((total, { commands }) => total + commands.requests, 0);
    },
  };
}
