// The keys that releases have stored in Redis. Do not change them: add keys if a format changes.
import { startRedis } from '../../support/servers/redis';
import { FUTURE, HOLDER, LONG_KEY, PAST, type StoredData, TOKEN } from './values';

const EXPIRY = FUTURE / 1_000;
const LABELLED = `${HOLDER}:50%25%20off`;

const COMMANDS: readonly [command: string, key: string, ...args: (string | number)[]][] = [
  ['SET', '{nestlock:order}:fence', TOKEN],

  ['SET', '{nestlock:invoice}:done', PAST],
  ['SET', `{nestlock:${LONG_KEY}}:done`, PAST],
  ['SET', '{nestlock:report}:done', 1_699_930_800_000_000],
  ['SET', '{nestlock:cleanup}:done', 1_699_930_800_443_000],

  ['SET', '{nestlock:export}', LABELLED],
  ['SET', '{nestlock:export}:fence', TOKEN],
  ['SET', '{nestlock:import}', LABELLED],
  ['SET', '{nestlock:import}:fence', TOKEN],

  // Early builds of 0.1.0 stored no label, and then a label with "_" for a space and an unescaped "%".
  ['SET', '{nestlock:unlabelled}', HOLDER],
  ['SET', '{nestlock:unescaped}', `${HOLDER}:50%_off`],

  // Up to 0.4.4, `:permits` repeats the limit in `:shared`. The first build stored the limit only in `:permits`.
  ['ZADD', '{nestlock:readers}:shared', EXPIRY, LABELLED, 2, `max ${LABELLED}`],
  ['ZADD', '{nestlock:readers}:permits', 2, LABELLED],
  ['ZADD', '{nestlock:unlabelled-readers}:shared', EXPIRY, HOLDER],
  ['ZADD', '{nestlock:unlabelled-readers}:permits', 2, HOLDER],
];

export async function startRedisWithData(): Promise<StoredData> {
  const server = await startRedis();

  for (const [command, key, ...args] of COMMANDS) {
    await server.command(command, key, ...args);
    await server.command('PEXPIREAT', key, EXPIRY);
  }
  return server;
}
