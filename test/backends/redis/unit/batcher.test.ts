import { EventEmitter } from 'node:events';
import { Batcher } from '../../../../lib/backends/redis/batcher';
import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { resolveRedisOptions } from '../../../../lib/backends/redis/connection/options';
import type { EvictionCheck } from '../../../../lib/backends/redis/eviction/eviction-check';
import { OPEN_GATE } from '../../../../lib/backends/redis/failover-gate';
import type { OperationName } from '../../../../lib/backends/redis/operations';

/** Sends the operations in one batch to a server whose replicas confirm nothing. Returns how each has ended. */
async function outcomesOf(...names: OperationName[]): Promise<string[]> {
  const replies = names.map(() => 1);
  const exec = async () => [
    [null, replies],
    [null, 0],
  ];
  const client = Object.assign(new EventEmitter(), {
    status: 'ready',
    info: async () => 'run_id:a',
    eval: async () => 'run_id:a',
    evalsha: async () => replies,
    pipeline: () => ({ exec }),
  });
  const settings = resolveRedisOptions({ url: 'redis://localhost', replicas: { atLeast: 1 }, commandTimeout: '1m' });
  const eviction = { beforeSending: jest.fn() } as Partial<EvictionCheck> as EvictionCheck;
  const batcher = new Batcher(client as unknown as OwnRedisClient, settings, eviction, OPEN_GATE);

  const outcomes = await Promise.allSettled(names.map((name) => batcher.request(['{k}'], [name, 'id'])));
  return outcomes.map(({ status }) => status);
}

it.each(['release', 'reclaimStrictly', 'free'] as const)(
  'a lock request needs its replicas even behind "%s", which does not',
  async (first) => {
    expect(await outcomesOf(first, 'acquire')).toEqual(['fulfilled', 'rejected']);
  },
);
