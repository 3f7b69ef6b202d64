import { EventEmitter } from 'node:events';
import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { type OperationName, OPERATIONS } from '../../../../lib/backends/redis/operations';
import { EvictionCheck } from '../../../../lib/backends/redis/eviction/eviction-check';

const MB = 1_000_000;

interface Server {
  readonly policy?: string;
  readonly limit?: number;
  readonly used?: number;
  readonly evicted?: number;
  readonly keys?: number;
  readonly expiring?: number;
}

function infoOf(server: Server): string {
  const {
    policy = 'volatile-lru',
    limit = 100 * MB,
    used = limit,
    evicted = 1,
    keys = 10_100,
    expiring = keys,
  } = server;
  const memory = [`used_memory:${used}`, `maxmemory:${limit}`, `maxmemory_policy:${policy}`];
  return [...memory, `evicted_keys:${evicted}`, `db0:keys=${keys},expires=${expiring},avg_ttl=0`, ''].join('\r\n');
}

function checkOf(reply: () => Promise<string>) {
  const client = Object.assign(new EventEmitter(), { eval: jest.fn(reply), info: reply });
  const check = new EvictionCheck(client as unknown as OwnRedisClient);

  /** Resolves with whether the operation is preceded by INFO. */
  const send = async (now: number, operation: OperationName = 'acquire'): Promise<boolean> => {
    client.eval.mockClear();
    check.beforeSending([{ keys: ['k'], kind: OPERATIONS[operation] }], now);
    await new Promise(process.nextTick);
    return client.eval.mock.calls.length > 0;
  };
  return { client, check, send };
}

test.each<[string, Server, refused: string[], trustedFor: number]>([
  ['without eviction', { policy: 'noeviction' }, [], 60_000],
  ['without a limit', { limit: 0, used: MB }, [], 60_000],
  ['with much room', { limit: 100_000 * MB, used: MB }, [], 60_000],
  ['with room again', { used: 50 * MB }, [], 500],
  ['that is about to evict', { evicted: 0 }, [], 10],
  ['with a full cache', {}, ['once'], 100],
  ['with a huge full cache', { keys: 10_000_000 }, ['once'], 1_000],
  ['with a full cache without expiries', { policy: 'allkeys-lru', expiring: 0 }, ['once'], 100],
  ['with few keys that expire', { expiring: 99 }, ['locks', 'once'], 1_000],
  ['with a few huge keys', { policy: 'allkeys-lru', keys: 99 }, ['locks', 'once'], 1_000],
  ['with a policy that spares no lock', { policy: 'volatile-ttl' }, ['locks', 'once'], 1_000],
])('a server %s', async (_, server, refused, trustedFor) => {
  const { check, send } = checkOf(() => Promise.resolve(infoOf(server)));
  expect(await send(0)).toBe(true);
  expect([check.doubtOfGrant && 'locks', check.doubtOfRecord && 'once'].filter(Boolean)).toEqual(refused);

  expect(await send(trustedFor - 1)).toBe(false);
  expect(await send(trustedFor)).toBe(true);
});

test('renewals and releases need no finding', async () => {
  const { send } = checkOf(() => Promise.resolve(infoOf({})));
  expect([await send(0, 'renew'), await send(0, 'release'), await send(0, 'recall')]).toEqual([false, false, true]);
});

test('a new connection is checked again', async () => {
  const { client, send } = checkOf(() => Promise.resolve(infoOf({ policy: 'noeviction' })));
  await send(0);
  client.emit('close');
  expect(await send(1)).toBe(true);
});

test('a full node of a Cluster stops all locks, but only until it fails', async () => {
  const full = { info: jest.fn().mockResolvedValue(infoOf({ expiring: 0 })) };
  const empty = { info: jest.fn().mockResolvedValue(infoOf({ used: MB })) };
  const { client, check, send } = checkOf(jest.fn());
  Object.assign(client, { isCluster: true, nodes: () => [empty, full] });
  await send(0);
  expect(check.doubtOfGrant).toBeDefined();

  full.info.mockRejectedValue(new Error('connect ECONNREFUSED'));
  await send(1_000);
  expect(check.doubtOfGrant).toBeUndefined();
});

test('a failed check keeps the last finding, and is repeated soon, unless INFO is refused', async () => {
  let reply = Promise.resolve(infoOf({ expiring: 0 }));
  const { check, send } = checkOf(() => reply);
  await send(0);

  reply = Promise.reject(new Error('upstream failure'));
  await send(1_000);
  expect(check.doubtOfGrant).toBeDefined();

  reply = Promise.reject(new Error('NOPERM this user has no permissions'));
  expect([await send(2_000), await send(61_999), await send(62_000)]).toEqual([true, false, true]);
});

describe('a server that hides maxmemory', () => {
  /** Returns a function that checks the server at the time `now`, and resolves with whether `once` is refused. */
  function hiding(policy = 'volatile-lru') {
    let info = '';
    const { check, send } = checkOf(async () => info);

    return async (now: number, evicted: number, used = 100 * MB): Promise<boolean> => {
      info = infoOf({ policy, evicted, used }).replace('maxmemory:', 'hidden:');
      expect(await send(now)).toBe(true);
      return check.doubtOfRecord !== undefined;
    };
  }

  test('is checked every second, and counts as full for a minute after evicted_keys has grown', async () => {
    const isRefused = hiding();
    expect([await isRefused(0, 5), await isRefused(1_000, 5)]).toEqual([false, false]);
    expect([await isRefused(2_000, 6), await isRefused(61_000, 6)]).toEqual([true, true]);
    expect(await isRefused(62_000, 6)).toBe(false);
  });

  test('is not full after a restart has reset the count', async () => {
    const isRefused = hiding();
    expect([await isRefused(0, 5), await isRefused(1_000, 0)]).toEqual([false, false]);
    expect(await isRefused(2_000, 1)).toBe(true);
  });

  test('has room soon after its data is deleted, even if it has evicted keys until then', async () => {
    const isRefused = hiding();
    expect([await isRefused(0, 5), await isRefused(1_000, 6)]).toEqual([false, true]);
    expect([await isRefused(2_000, 7, MB), await isRefused(3_000, 7, MB)]).toEqual([true, false]);
  });

  test('stays full if it continues to evict keys under a much lower limit', async () => {
    const isRefused = hiding();
    expect([await isRefused(0, 5), await isRefused(1_000, 6)]).toEqual([false, true]);
    expect([await isRefused(2_000, 7, MB), await isRefused(3_000, 8, MB)]).toEqual([true, true]);
    expect(await isRefused(4_000, 8, MB)).toBe(true);
  });

  test('is not full with noeviction', async () => {
    const isRefused = hiding('noeviction');
    expect([await isRefused(0, 5), await isRefused(60_000, 6)]).toEqual([false, false]);
  });
});
