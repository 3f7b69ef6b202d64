import { once } from 'node:events';
import { join } from 'node:path';
import { type RedisCluster, startCluster } from '../../support/servers/cluster';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { spawnScript } from '../../support/processes/spawn';

let redis: RedisServer;
let cluster: RedisCluster;
let postgres: PostgresServer;
let mariadb: MariaDbServer;
let zookeeper: ZooKeeperServer;

beforeAll(async () => {
  [redis, cluster, postgres, mariadb, zookeeper] = await Promise.all([
    startRedis(),
    startCluster(),
    startPostgres(),
    startMariaDb(),
    startZooKeeper(),
  ]);
});
afterAll(() => Promise.all([redis, cluster, postgres, mariadb, zookeeper].map((each) => each?.stop())));

const CHOICES: Record<string, () => BackendChoice> = {
  Redis: () => ['redis', { url: redis.url }],
  'a Cluster': () => ['redis', { cluster: cluster.nodes.map(({ host, port }) => ({ host, port })) }],
  PostgreSQL: () => ['postgres', { url: postgres.url }],
  'PostgreSQL, transaction': () => ['postgres', { url: postgres.url, strategy: 'transaction' }],
  MariaDB: () => ['mysql', { url: mariadb.url }],
  ZooKeeper: () => ['zookeeper', { connect: zookeeper.connectString, sessionTimeout: 6_000 }],
};

it.concurrent.each(Object.entries(CHOICES))(
  'locks are renewed if Bluebird has replaced Promise: %s',
  async (_, choice) => {
    const child = spawnScript(join(__dirname, 'replaced-promise.fixture.ts'), [JSON.stringify(choice())]);
    const errors: string[] = [];
    child.stderr!.on('data', (data: Buffer) => errors.push(data.toString()));
    const [answer] = await Promise.race([once(child, 'message'), once(child, 'exit')]);
    expect([answer, errors]).toEqual([{ wasHeld: true, wasApart: true }, []]);
    if (child.exitCode === null) await once(child, 'exit');
  },
);
