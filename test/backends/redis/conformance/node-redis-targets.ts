import type { NodeRedisClient, RedisAddress, RedisBackendOptions } from '../../../../lib/backends/redis';
import type { RedisCluster } from '../../../support/servers/cluster';
import type { RedisServer } from '../../../support/servers/redis';
import type { SentinelGroup } from '../../../support/servers/sentinel';
import { addressOf, natMap, type RedisDeployment } from './harness';

// Deployments that the backend reaches through a passed-in node-redis client of any version. These clients are never connected.

type Addresses = Record<string, RedisAddress>;

interface NodeRedis {
  createClient(options: { socket: RedisAddress }): NodeRedisClient;
  createCluster(options: { rootNodes: { socket: RedisAddress }[]; nodeAddressMap: Addresses }): NodeRedisClient;
  createSentinel(options: {
    name: string;
    sentinelRootNodes: RedisAddress[];
    nodeAddressMap: Addresses;
  }): NodeRedisClient;
}

/** Caches one client per set of options, because node-redis creates clients slowly. Sharing is safe: backends only duplicate a client. */
function sharing<O>(create: (options: O) => NodeRedisClient): (options: O) => RedisBackendOptions {
  const clients = new Map<string, NodeRedisClient>();
  return (options) => {
    const key = JSON.stringify(options);
    const client = clients.get(key) ?? create(options);
    clients.set(key, client);
    return { client };
  };
}

export function oneServerBy({
  createClient,
}: Pick<NodeRedis, 'createClient'>): (server: RedisServer) => RedisDeployment {
  const by = sharing(createClient);
  return (server) => ({ nodes: [server], reach: (at) => by({ socket: addressOf(at)(server) }) });
}

export function sentinelBy({
  createSentinel,
}: Pick<NodeRedis, 'createSentinel'>): (group: SentinelGroup) => RedisDeployment {
  const by = sharing(createSentinel);
  return ({ name, nodes, sentinels }) => ({
    nodes,
    guides: sentinels,
    reach: (at) => by({ name, sentinelRootNodes: sentinels.map(addressOf(at)), nodeAddressMap: natMap(nodes, at) }),
  });
}

export function clusterBy({
  createCluster,
}: Pick<NodeRedis, 'createCluster'>): (cluster: RedisCluster) => RedisDeployment {
  const by = sharing(createCluster);
  return ({ nodes }) => ({
    nodes,
    reach: (at) =>
      by({ rootNodes: nodes.map((node) => ({ socket: addressOf(at)(node) })), nodeAddressMap: natMap(nodes, at) }),
  });
}
