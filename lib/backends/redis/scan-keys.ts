import { sleep, systemClock } from '../../core/runtime/clock';
import { LockUnavailableError } from '../../core/errors';
import { Timeouts } from '../kit/timeouts';
import { isCluster, type OwnRedisClient, type RedisClient } from './connection/client';
import { isPermanent, silenceOf, unavailable } from './connection/failures';
import { keysOf, lockIn, patternsFor } from './keys';

/** How many keys one SCAN looks at, so that no other command waits for long. */
const COUNT = 1_000;

/** Shows what the client puts before every key. */
const ECHO = 'return KEYS[1]';

/** The pause after a failure that may pass, in ms. */
const RETRY_AFTER = 50;

/** The keys of all locks that are held or waited for, and perhaps a few others, in batches. @throws LockUnavailableError */
export async function* lockKeys(
  client: OwnRedisClient,
  prefix: string,
  commandTimeout: number,
): AsyncGenerator<readonly string[]> {
  const ask = asker(client, commandTimeout);
  const [known] = keysOf(prefix) as [string]; // one that users with few rights may access
  let echo: unknown;
  while (echo === undefined) echo = await ask(() => client.eval(ECHO, 1, known));
  const before = String(echo).slice(0, -known.length);
  const seen = new Set<string>();
  for (const node of isCluster(client) ? client.nodes('master') : [client]) {
    for (const pattern of patternsFor(prefix, before)) {
      for (let cursor = ''; cursor !== '0';) {
        const page = (await ask(() => scan(node, cursor || '0', pattern))) as
          [next: unknown, names: string[]] | undefined;
        const [next, names] = page ?? ['', []]; // from the start, since another server may answer now
        const keys = names.map((name) => lockIn(name.slice(before.length))).filter((key) => key !== undefined);
        const found = [...new Set(keys)].filter((key) => !seen.has(key));
        for (const key of found) seen.add(key);
        if (found.length > 0) yield found;
        cursor = String(next);
      }
    }
  }
}

/** Sends SCAN as a command. Behind one address with several shards, a script would see the keys of only one shard. */
async function scan(node: RedisClient, cursor: string, pattern: string): Promise<unknown> {
  const [[error, page] = []] = (await node.pipeline([['scan', cursor, 'MATCH', pattern, 'COUNT', COUNT]]).exec()) ?? [];
  if (error) throw error as Error;
  return page;
}

/** Returns a function that sends a request. It resolves with `undefined` after a failure that may pass, for up to `commandTimeout`. */
function asker(client: OwnRedisClient, commandTimeout: number) {
  const timeouts = new Timeouts(systemClock);
  const late = (): Error => unavailable(`Redis ${silenceOf(client, commandTimeout)}`);
  let failingSince: number | undefined;
  return async (request: () => Promise<unknown>): Promise<unknown> => {
    try {
      const answer = await timeouts.limit(commandTimeout, request(), late);
      failingSince = undefined;
      return answer;
    } catch (error) {
      if (error instanceof LockUnavailableError) throw error;
      failingSince ??= systemClock.now();
      const mayPass = !isPermanent(error) && systemClock.now() - failingSince < commandTimeout;
      if (!mayPass) throw unavailable('Redis did not list its keys', error);
      await sleep(systemClock, RETRY_AFTER);
      return undefined;
    }
  };
}
