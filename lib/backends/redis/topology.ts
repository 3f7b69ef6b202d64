import { randomInt } from 'node:crypto';
import type { RedisClient } from './connection/client';

export type Topology = 'single' | 'sharded' | 'unknown';

const RUN_ID = "return redis.call('INFO', 'server'):match('run_id:%w+')";
const SAMPLES = 32;

/**
 * Finds out whether one Redis server is behind the connection. A sharding proxy sends a script to the server of its
 * first key, so a batch would store the other locks on the wrong server. INFO alone proves nothing, because a proxy may
 * forward it to one of its servers. Scripts for random keys must therefore also reach the server that answers INFO.
 * Nothing is written.
 *
 * @param key - a key that the Redis user may access. The random keys differ from it only at the end of its hash tag
 */
export async function topologyOf(client: RedisClient, key: string): Promise<Topology> {
  const randomKey = (): string => key.replace('}', `${randomInt(2 ** 47)}}`);
  const sample = (): Promise<unknown> => client.eval(RUN_ID, 1, randomKey());
  const runIds = await Promise.all(Array.from({ length: SAMPLES }, sample));
  const [id, ...others] = new Set(runIds);
  if (others.length > 0) return 'sharded';
  if (typeof id !== 'string') return 'unknown';

  const info = await client.info();
  return info.includes(id) ? 'single' : 'unknown';
}
