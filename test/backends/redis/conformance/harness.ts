import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterOptions } from 'ioredis';
import { type RedisAddress, redisBackend, type RedisBackendOptions } from '../../../../lib/backends/redis';
import { keysOf } from '../../../../lib/backends/redis/keys';
import type { LockBackend } from '../../../../lib/core/backend';
import type { LockBackendCase, LockBackendHarness } from '../../../../lib/testing';
import type { RedisCluster } from '../../../support/servers/cluster';
import type { RedisServer } from '../../../support/servers/redis';
import type { SentinelGroup } from '../../../support/servers/sentinel';
import { until } from '../../../support/servers/until';
import { CaseListeners } from '../../../support/conformance/case-listeners';
import { PARTITION_TIMEOUT, LONG_TIMEOUT, UNREACHABLE_TIMEOUT } from '../../../support/conformance/command-timeouts';

/** Returns the address that a client uses for a server: the real address, a proxy's, or an unreachable one. */
export type At = (server: RedisServer) => Readonly<RedisAddress>;

/** A Redis deployment: a single server, a Sentinel group or a Cluster. */
export interface RedisDeployment {
  /** The servers that store keys. */
  readonly nodes: readonly RedisServer[];
  /** The sentinels, which store no keys and only report the addresses of the nodes. */
  readonly guides?: readonly RedisServer[];
  /** How long ioredis keeps timers running after a failed connection attempt, in ms. */
  readonly lingers?: number;
  reach(at: At): RedisBackendOptions;
}

export function onOneServer(server: RedisServer): RedisDeployment {
  return {
    nodes: [server],
    reach(at) {
      const { host, port } = at(server);
      return { url: `redis://${host}:${port}` };
    },
  };
}

export function onSentinel({ name, nodes, sentinels }: SentinelGroup): RedisDeployment {
  return {
    nodes,
    guides: sentinels,
    lingers: 2_000,
    reach: (at) => ({ name, sentinels: sentinels.map(addressOf(at)), options: { natMap: natMap(nodes, at) } }),
  };
}

export function onCluster({ nodes }: RedisCluster, options: ClusterOptions = {}): RedisDeployment {
  return {
    nodes,
    lingers: 2_000,
    reach: (at) => ({ cluster: nodes.map(addressOf(at)), options: { ...options, natMap: natMap(nodes, at) } }),
  };
}

export const addressOf = (at: At) => (server: RedisServer) => {
  const { host, port } = at(server);
  return { host, port };
};

/** Maps the addresses that servers announce to the addresses that the client must use. */
export function natMap(servers: readonly RedisServer[], at: At): Record<string, RedisAddress> {
  return Object.fromEntries(servers.map((server) => [`${server.host}:${server.port}`, addressOf(at)(server)]));
}

/** Runs a conformance case. Checks only that case's keys, so that cases can run concurrently. */
export async function runCaseOn(place: RedisDeployment, run: LockBackendCase['run']): Promise<void> {
  const listeners = new CaseListeners();
  const keys = new Set<string>();
  const servers = [...place.nodes, ...(place.guides ?? [])];
  const backendAt = (at: At, commandTimeout: string): LockBackend => {
    const backend = redisBackend({ commandTimeout, ...place.reach(at) });
    const { acquire } = backend;
    backend.acquire = (claim) => {
      for (const key of keysOf(claim.key)) keys.add(key);
      return acquire.call(backend, claim);
    };
    return backend;
  };
  const harness: LockBackendHarness = {
    ttl: 3_000,
    renewedTtl: 9_000,
    advance: (ms) => sleep(ms),
    connect: async () => backendAt((server) => server, LONG_TIMEOUT),
    async connectCuttable() {
      const proxies = await listeners.startProxies(servers);
      return {
        backend: backendAt((server) => proxies[servers.indexOf(server)]!, PARTITION_TIMEOUT),
        cut: () => proxies.forEach((proxy) => proxy.cut()),
      };
    },
    async connectSlow(ms) {
      const proxies = await listeners.startProxies(servers);
      for (const proxy of proxies) proxy.delay(ms);
      return backendAt((server) => proxies[servers.indexOf(server)]!, LONG_TIMEOUT);
    },
    async unreachable() {
      const { port } = await listeners.startRejectingServer();
      return backendAt(({ host }) => ({ host, port }), UNREACHABLE_TIMEOUT);
    },
    residue: async () => {
      // Retry on errors: after a failover, the sentinels close the connections of the server that they demote to a replica.
      const left = await until('the keys of all servers', () => all(place.nodes, keysIn));
      return left.filter((key) => keys.has(key));
    },
  };
  try {
    await run(harness);
  } finally {
    await listeners.close();
  }
}

/** Expects that no keys and no client connections remain. Call it after all cases have run. */
export async function expectNothingLeft({ nodes, lingers = 0 }: RedisDeployment): Promise<void> {
  await sleep(lingers);
  await until(
    'backends that have closed their connections',
    async () => (await all(nodes, connectionsTo)).length === 0,
  );
  assert.deepEqual(await all(nodes, keysIn), []);
}

/** Returns all keys, except for keys that are meant to outlive a lock. */
export async function keysIn(node: RedisServer): Promise<string[]> {
  const keys = (await node.command('keys', '*')) as string[];
  return keys.filter((key) => !/:(fence|done|server|members|wait)$/.test(key));
}

/** Lists the client connections, except for those of other servers and the one that sends this query. */
export async function connectionsTo(node: RedisServer): Promise<string[]> {
  const lines = ((await node.command('client', 'list')) as string).split('\n');
  // Recognize the connection that runs this CLIENT LIST by its non-zero `argv-mem`.
  return lines.filter(
    (line) => line !== '' && !/ argv-mem=[1-9].* cmd=client\b| name=sentinel-| flags=[MS] /.test(line),
  );
}

async function all(nodes: readonly RedisServer[], look: (node: RedisServer) => Promise<string[]>): Promise<string[]> {
  return (await Promise.all(nodes.map(look))).flat();
}
