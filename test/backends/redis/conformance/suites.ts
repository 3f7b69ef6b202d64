import type { LockBackendCase } from '../../../../lib/testing';
import { type RedisCluster, startCluster } from '../../../support/servers/cluster';
import { startRedis } from '../../../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../../../support/servers/sentinel';
import { until } from '../../../support/servers/until';
import { expectSafeFailover } from './failover';
import { expectNothingLeft, onCluster, onOneServer, onSentinel, runCaseOn, type RedisDeployment } from './harness';

// Conformance suites that run with each version of ioredis. Each calling test file selects its version by mocking the module.
// To use a driver other than ioredis, pass the `on` argument to a suite.

type Cases = readonly LockBackendCase[];

export function describeStandalone(cases: Cases, on = onOneServer): void {
  testOnNewServers(cases, startRedis, on);
}

/** By default, ioredis has 1 s to connect and read the slots. With the delay of `connectSlow`, that takes 1.2 s. */
function onClusterWithLongTimeout(cluster: RedisCluster): RedisDeployment {
  return onCluster(cluster, { slotsRefreshTimeout: 10_000 });
}

export function describeCluster(cases: Cases, on = onClusterWithLongTimeout): void {
  testOnNewServers(cases, startCluster, on);
}

export function describeSentinel(cases: Cases, on = onSentinel): void {
  const half = cases.length / 2;
  let group: SentinelGroup;
  const place = (): RedisDeployment => on(group);

  beforeAll(async () => {
    group = await startSentinel();
  });
  afterAll(() => group?.stop());

  describe('on the first primary', () => testEachCase(cases.slice(0, half), place));
  test('during a failover, a holder keeps its lock or is told that it is lost', () =>
    expectSafeFailover(place(), () => group.failover()));
  describe('on the next primary', () => testEachCase(cases.slice(half), place));
  test('no key and no connection is left after the failover', async () => {
    await untilOnePrimary(group);
    await expectNothingLeft(place());
  });
  test('when the primary is killed, a holder keeps its lock or is told that it is lost', () =>
    expectSafeFailover(place(), () => group.killPrimary()));
}

/** Waits until the previous primary follows the new one. Until then, it keeps the keys that it had at the failover. */
async function untilOnePrimary({ nodes }: SentinelGroup): Promise<void> {
  await until('the previous primary to become a replica', async () => {
    const infos = await Promise.all(nodes.map((node) => node.command('info', 'replication')));
    const replicas = infos.filter((info) => String(info).includes('master_link_status:up'));
    return replicas.length === nodes.length - 1;
  });
}

function testOnNewServers<S extends { stop(): Promise<unknown> }>(
  cases: Cases,
  start: () => Promise<S>,
  on: (servers: S) => RedisDeployment,
): void {
  let servers: S;
  const place = (): RedisDeployment => on(servers);

  beforeAll(async () => {
    servers = await start();
  });
  afterAll(() => servers?.stop());

  testEachCase(cases, place);
  testNothingLeft(place);
}

function testEachCase(cases: Cases, place: () => RedisDeployment): void {
  for (const { name, run } of cases) test.concurrent(name, () => runCaseOn(place(), run));
}

function testNothingLeft(place: () => RedisDeployment): void {
  test('no key and no connection is left', () => expectNothingLeft(place()));
}
