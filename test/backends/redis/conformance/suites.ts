import type { LockBackendCase } from '../../../../lib/testing';
import { startCluster } from '../../../support/servers/cluster';
import { startRedis } from '../../../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../../../support/servers/sentinel';
import { holdThrough } from './failover';
import { expectNothingLeft, onCluster, onOneServer, onSentinel, runCaseOn, type RedisPlace } from './harness';

// What is played with each version of ioredis, which a test file chooses: only there can it be mocked. `on` says how the
// servers are reached, if not by ioredis.

type Cases = readonly LockBackendCase[];

export function describeStandalone(cases: Cases, on = onOneServer): void {
  playAll(cases, startRedis, on);
}

export function describeCluster(cases: Cases, on = onCluster): void {
  playAll(cases, startCluster, on);
}

export function describeSentinel(cases: Cases, on = onSentinel): void {
  const half = cases.length / 2;
  let group: SentinelGroup;
  const place = (): RedisPlace => on(group);

  beforeAll(async () => {
    group = await startSentinel();
  });
  afterAll(() => group?.stop());

  describe('on the first primary', () => playEach(cases.slice(0, half), place));
  test('during a failover, a holder keeps its lock or is told that it is lost', () =>
    holdThrough(place(), () => group.failover()));
  describe('on the next primary', () => playEach(cases.slice(half), place));
  lookForRemains(place);
  test('when the primary is killed, a holder keeps its lock or is told that it is lost', () =>
    holdThrough(place(), () => group.killPrimary()));
}

function playAll<S extends { stop(): Promise<unknown> }>(
  cases: Cases,
  start: () => Promise<S>,
  on: (servers: S) => RedisPlace,
): void {
  let servers: S;
  const place = (): RedisPlace => on(servers);

  beforeAll(async () => {
    servers = await start();
  });
  afterAll(() => servers?.stop());

  playEach(cases, place);
  lookForRemains(place);
}

function playEach(cases: Cases, place: () => RedisPlace): void {
  for (const { name, run } of cases) test.concurrent(name, () => runCaseOn(place(), run));
}

function lookForRemains(place: () => RedisPlace): void {
  test('no key and no connection is left', () => expectNothingLeft(place()));
}
