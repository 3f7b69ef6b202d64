import { type OwnRedisClient, unsupportedDriver } from '../client';
import { connectTimeoutAfter } from '../connect-timeout';
import type { NodeRedisClient, SentinelClient, SingleClient } from './clients';
import { copyOf, isNodeRedisCluster } from './clients';
import { NodeRedisCluster } from './cluster';
import { NodeRedisConnection } from './connection';
import { NodeRedisSentinels } from './sentinels';

/**
 * Opens a separate connection with the settings of the application's client.
 *
 * @param timeout - per connection attempt, in ms
 */
export function connectLike(client: NodeRedisClient, timeout: number): OwnRedisClient {
  if (isNodeRedisCluster(client)) {
    if (!Array.isArray(client._options?.rootNodes)) throw unsupportedDriver('node-redis', 'the Cluster options');
    return new NodeRedisCluster(client, keyPrefixOf(client, client._options), timeout);
  }

  if (!isSentinel(client)) {
    const single = client as SingleClient;
    const copy = (failures: number): SingleClient =>
      copyOf(single, { connectTimeout: connectTimeoutAfter(failures, timeout) });
    return new NodeRedisConnection(async (_, failures) => copy(failures), keyPrefixOf(single, single.options));
  }

  const sentinels = new NodeRedisSentinels(client, timeout, () => connection.disconnect(true));
  const keyPrefix = keyPrefixOf(client, sentinels.options);
  const connection = new NodeRedisConnection((_, failures) => sentinels.primary(failures), keyPrefix, {
    sentinels: true,
  });
  connection.on('end', () => sentinels.close());
  return connection;
}

/**
 * Reads the key prefix from the private `_keyPrefix` field, because node-redis before 6.1 ignores the
 * `keyPrefix` option.
 */
function keyPrefixOf(client: Pick<SingleClient, '_keyPrefix'>, options?: { readonly keyPrefix?: unknown }): string {
  const isFrom62 = 'sUnionCard' in client;
  if (isFrom62 && options?.keyPrefix && !client._keyPrefix) throw unsupportedDriver('node-redis', '"keyPrefix"');
  return String(client._keyPrefix ?? '');
}

function isSentinel(client: NodeRedisClient): client is SentinelClient {
  return 'getMasterNode' in client;
}
