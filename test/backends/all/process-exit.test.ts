import { once } from 'node:events';
import { join } from 'node:path';
import { type RedisCluster, startCluster } from '../../support/servers/cluster';
import { LockDatabase } from '../../support/servers/lock-database';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb';
import { type ReplicaSet, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { freePort, HOST } from '../../support/servers/ports';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../../support/servers/sentinel';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import type { BackendSetup, Work } from '../../support/processes/process-exit.fixture';
import { spawnScript } from '../../support/processes/spawn';

let redis: RedisServer;
let cluster: RedisCluster;
let group: SentinelGroup;
let postgres: PostgresServer;
let mariadb: MariaDbServer;
let zookeeper: ZooKeeperServer;
const file = new LockDatabase();

beforeAll(async () => {
  [redis, cluster, group, postgres, mariadb, zookeeper] = await Promise.all([
    startRedis(),
    startCluster(),
    startSentinel(),
    startPostgres(),
    startMariaDb(),
    startZooKeeper(),
  ]);
});
afterAll(() => Promise.all([redis, cluster, group, postgres, mariadb, zookeeper, file].map((each) => each?.stop())));

const at = ({ host, port }: { host: string; port: number }) => ({ host, port });
const WAYS: Record<string, () => BackendSetup> = {
  Redis: () => ['redis', { url: redis.url }],
  'Redis, with a client': () => ['client', redis.url],
  'Redis, with node-redis': () => ['node-redis', redis.url],
  'a Cluster': () => ['redis', { cluster: cluster.nodes.map(at) }],
  'a Cluster, with a client': () => ['cluster client', cluster.nodes[0]!.url],
  'a Cluster, with node-redis': () => ['node-redis-cluster', cluster.nodes[0]!.url],
  Sentinel: () => ['redis', { sentinels: group.sentinels.map(at), name: group.name }],
  PostgreSQL: () => ['postgres', { url: postgres.url }],
  MariaDB: () => ['mysql', { url: mariadb.url }],
  ZooKeeper: () => ['zookeeper', { connect: zookeeper.connectString }],
  'a file': () => ['sqlite', { file: file.url }],
};

/** Runs `work` in a child process, and resolves with its exit code. Only the backend can prevent that process from exiting. */
async function endOf(way: BackendSetup, work: Work): Promise<unknown> {
  const child = spawnScript(join(__dirname, '../../support/processes/process-exit.fixture.ts'), [
    JSON.stringify([way, work]),
  ]);
  const errors: string[] = [];
  child.stderr!.on('data', (data: Buffer) => errors.push(data.toString()));
  const [code] = await once(child, 'exit');
  expect(errors).toEqual([]);
  return code;
}

it.concurrent.each<[string, BackendSetup]>([
  ['Redis', ['redis', { url: 'redis://127.0.0.1:1', commandTimeout: 1_000 }]],
  ['PostgreSQL', ['postgres', { url: 'postgres://127.0.0.1:1/none', commandTimeout: 1_000 }]],
  ['MariaDB', ['mysql', { url: 'mysql://127.0.0.1:1/none', commandTimeout: 1_000 }]],
  ['ZooKeeper', ['zookeeper', { connect: '127.0.0.1:1', commandTimeout: 1_000 }]],
])('close() ends before the process does, though the server is gone: %s', async (_, way) => {
  expect(await endOf(way, 'the end')).toBe(0);
});

describe.each(Object.entries(WAYS))('%s', (_, way) => {
  it.concurrent('idle connections keep no process alive, even if the backend is not closed', async () => {
    expect(await endOf(way(), 'nothing')).toBe(0); // times out if the child process does not exit
  });

  it.concurrent.each(['a section that waits for its signal', 'a handle'] as const)(
    '%s keeps its process alive',
    async (work) => expect(await endOf(way(), work)).toBe(0),
  );
});

// An open MongoClient keeps its process alive, so this backend must be closed.
whereMongoRuns(describe)('MongoDB', () => {
  let set: ReplicaSet;
  beforeAll(async () => {
    set = await startReplicaSet({ size: 1 });
  });
  afterAll(() => set?.stop());

  it.concurrent('the process exits after close(), although a waiter has opened a change stream', async () => {
    expect(await endOf(['mongodb', { url: set.url }], 'a wait, and close()')).toBe(0); // times out if the child process does not exit
  });

  it.concurrent('close() resolves before the process exits, although the server is down', async () => {
    const url = `mongodb://${HOST}:${await freePort()}/none`;
    expect(await endOf(['mongodb', { url, commandTimeout: 1_000 }], 'the end')).toBe(0);
  });
});
