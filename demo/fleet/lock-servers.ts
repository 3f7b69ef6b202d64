import { startMariaDb } from '../../test/support/servers/mariadb';
import type * as mongodb from '../../test/support/servers/mongodb';
import { HAS_MONGO } from '../../test/support/servers/mongodb-program';
import { startPostgres } from '../../test/support/servers/postgres';
import { startRedis } from '../../test/support/servers/redis';
import { startZooKeeper } from '../../test/support/servers/zookeeper';
import { type LockServer, makeLockFile } from './sqlite-lock-file';

/** Describes how the demo provides the store of a backend. ../shop/backends.ts creates the backend itself. */
export interface DemoBackend {
  /** The reason why the backend supports only one process. Absent if the backend supports several. */
  readonly oneProcess?: string;
  /** Starts a server on a free port, or creates a file. Absent if the backend needs neither. */
  readonly start?: () => Promise<LockServer>;
}

export const demoBackends: Readonly<Record<string, DemoBackend>> = {
  memory: {
    oneProcess:
      "it keeps locks in the process's own memory, so processes do not exclude each other and would sell the same seats",
  },
  sqlite: { start: makeLockFile },
  redis: { start: startRedis },
  zookeeper: { start: startZooKeeperWithUrl },
  postgres: { start: startPostgres },
  mysql: { start: startMariaDb },
  mongodb: { start: startMongoReplicaSet },
};

async function startZooKeeperWithUrl(): Promise<LockServer> {
  const server = await startZooKeeper();
  return { url: server.connectString, stop: () => server.stop() };
}

/** Starts a replica set with one member. A standalone server has no change streams, so waiters would have to poll. */
async function startMongoReplicaSet(): Promise<LockServer> {
  if (!HAS_MONGO) {
    throw new Error(
      'Cannot start MongoDB, because neither mongod nor micromamba is in PATH. ' +
        'Install one of them, or use your own server with --url mongodb://HOST/DATABASE',
    );
  }
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- the other backends must not load the MongoDB driver
  const { startReplicaSet } = require('../../test/support/servers/mongodb') as typeof mongodb;
  return startReplicaSet({ size: 1 });
}
