import { sleep, systemClock } from '../../core/runtime/clock';
import { LockUnavailableError } from '../../core/errors';
import { Timeouts } from '../kit/timeouts';
import { isCluster, type OwnRedisClient, type RedisClient } from './connection/client';
import { isPermanent, describeTimeout, unavailable } from './connection/failures';
import { keysOf, lockKeyIn, patternsFor } from './keys';

/** The COUNT of each SCAN: small enough not to block other commands for long. */
const COUNT = 1_000;

/** A script that returns its key as the server receives it, which reveals the client's `keyPrefix`. */
const ECHO = 'return KEYS[1]';

/** The delay before a retry after a transient error, in ms. */
const RETRY_AFTER = 50;

type ScanPage = [next: unknown, names: string[]];

/**
 * Yields the keys of all locks with holders or waiters, in batches. May include a few other keys.
 *
 * @throws LockUnavailableError
 */
export async function* lockKeys(
  client: OwnRedisClient,
  prefix: string,
  commandTimeout: number,
): AsyncGenerator<readonly string[]> {
  const send = createSender(client, commandTimeout);
  // A sample key for ECHO, within `prefix` since an ACL may forbid other keys.
  const [known] = keysOf(prefix) as [string];
  let echo: unknown;
  while (echo === undefined) echo = await send(() => client.eval(ECHO, 1, known));
  const before = String(echo).slice(0, -known.length);

  const seen = new Set<string>();
  for (const node of isCluster(client) ? client.nodes('master') : [client]) {
    for (const pattern of patternsFor(prefix, before)) {
      let cursor = '';
      while (cursor !== '0') {
        const page = (await send(() => scan(node, cursor || '0', pattern))) as ScanPage | undefined;
        // After an error, restart the scan: the cursor may belong to another server.
        const [next, names] = page ?? ['', []];

        const keys = names.map((name) => lockKeyIn(name.slice(before.length))).filter((key) => key !== undefined);
        const found = [...new Set(keys)].filter((key) => !seen.has(key));
        for (const key of found) seen.add(key);
        if (found.length > 0) yield found;

        cursor = String(next);
      }
    }
  }
}

/**
 * Sends SCAN directly, not from a script: behind a proxy with several shards, a script would see the keys of
 * only one shard.
 */
async function scan(node: RedisClient, cursor: string, pattern: string): Promise<unknown> {
  const replies = await node.pipeline([['scan', cursor, 'MATCH', pattern, 'COUNT', COUNT]]).exec();
  const [error, page] = replies?.[0] ?? [];
  if (error) throw error as Error;
  return page;
}

/**
 * Returns a function that sends a request, and resolves with `undefined` after a transient error so that the caller can
 * retry. The function rejects once errors have persisted for `commandTimeout`.
 */
function createSender(client: OwnRedisClient, commandTimeout: number) {
  const timeouts = new Timeouts(systemClock);
  const late = (): Error => unavailable(`Redis ${describeTimeout(client, commandTimeout)}`);
  let failingSince: number | undefined;

  return async (request: () => Promise<unknown>): Promise<unknown> => {
    try {
      const answer = await timeouts.limit(commandTimeout, request(), late);
      failingSince = undefined;
      return answer;
    } catch (error) {
      if (error instanceof LockUnavailableError) throw error;

      failingSince ??= systemClock.now();
      const canRetry = !isPermanent(error) && systemClock.now() - failingSince < commandTimeout;
      if (!canRetry) throw unavailable('Redis did not list its keys', error);

      await sleep(systemClock, RETRY_AFTER);
      return undefined;
    }
  };
}
