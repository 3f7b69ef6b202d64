import { isCluster, type RedisClient } from './client';
import type { RedisAddress, RedisSettings } from './options';

/** What the options of ioredis and of node-redis say of the server. */
interface Address extends Partial<RedisAddress> {
  readonly path?: string;
  readonly db?: number | string;
  readonly database?: number;
  readonly socket?: Address;
  readonly sentinels?: readonly Partial<RedisAddress>[] | true;
  readonly name?: string;
}

/** Where a client connects to, for messages; `''` if it does not say so. */
export function addressOf(client: Pick<RedisClient, 'options'>): string {
  const { sentinels, host, path, port } = (client.options ?? {}) as Address;
  if (Array.isArray(sentinels)) return sentinels.map(hostOf).join(', ');
  return path ?? (host === undefined ? '' : hostOf({ host, port }));
}

/** Where the locks are kept, for the log. Without credentials. */
export function placeOf(client: RedisClient, { client: application }: Pick<RedisSettings, 'client'>): string {
  const options = { ...(application as RedisClient | undefined)?.options, ...client.options } as Address;
  const { sentinels, name = 'mymaster', db, database = db ?? 0, socket = options } = options;
  if (isCluster(client)) {
    const nodes = client.nodes('master').map((node) => hostOf((node.options ?? {}) as Address));
    return `a Redis Cluster${nodes.length > 0 ? ` of ${nodes.join(', ')}` : ''}`;
  }
  if (Array.isArray(sentinels)) return `Redis, "${name}" of the sentinels ${sentinels.map(hostOf).join(', ')}`;
  if (sentinels) return 'Redis with Sentinel';
  return `Redis at ${socket.path ?? hostOf(socket)}, database ${database}`;
}

function hostOf({ host = 'localhost', port = 6379 }: Address): string {
  return `${host}:${port}`;
}
