// After an application has closed, `jest --detectOpenHandles` reports no resource of nestlock or of its drivers.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { root } from '../../package/npm';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { childEnv } from '../../support/processes/child-env';
import { LockDatabase } from '../../support/servers/lock-database';
import { startMariaDb } from '../../support/servers/mariadb';
import { startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { startPostgres } from '../../support/servers/postgres';
import { startRedis } from '../../support/servers/redis';
import { startZooKeeper } from '../../support/servers/zookeeper';

const servers: { stop(): unknown }[] = [];
afterEach(() => Promise.all(servers.splice(0).map(async (server) => server.stop())));

function stopLater<T extends { stop(): unknown }>(server: T): T {
  servers.push(server);
  return server;
}

/** Runs the fixture on the memory backend and on these backends. Returns the stack traces of the open handles. */
async function openHandlesWith(...backends: BackendChoice[]): Promise<string[]> {
  const options = ['--detectOpenHandles', '--json', '--forceExit', '--testMatch=**/open-handles.fixture.ts'];
  const args = [require.resolve('jest/bin/jest'), ...options];
  const env = childEnv({ BACKENDS: JSON.stringify(backends) });
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root, env });

  const results = JSON.parse(stdout) as { numPassedTests: number; openHandles: { stack: string }[] };
  expect(results.numPassedTests).toBe(backends.length + 1);
  return results.openHandles.map(({ stack }) => stack);
}

it('no handle stays open with Redis or SQLite', async () => {
  const redis = stopLater(await startRedis());
  const file = stopLater(new LockDatabase());
  expect(await openHandlesWith(['redis', { url: redis.url }], ['sqlite', { file: file.url }])).toEqual([]);
});

it('no handle stays open with PostgreSQL or MariaDB', async () => {
  const postgres = stopLater(await startPostgres());
  const mariadb = stopLater(await startMariaDb());
  const backends = (['lease', 'transaction'] as const).flatMap((strategy): BackendChoice[] => [
    ['postgres', { url: postgres.url, strategy }],
    ['mysql', { url: mariadb.url, strategy }],
  ]);
  expect(await openHandlesWith(...backends)).toEqual([]);
});

it('no handle stays open with ZooKeeper', async () => {
  const { connectString } = stopLater(await startZooKeeper());
  expect(await openHandlesWith(['zookeeper', { connect: connectString }])).toEqual([]);
});

whereMongoRuns(it)('no handle stays open with MongoDB', async () => {
  const { url } = stopLater(await startReplicaSet({ size: 1 }));
  expect(await openHandlesWith(['mongodb', { url }])).toEqual([]);
});
