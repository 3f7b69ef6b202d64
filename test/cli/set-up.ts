import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { redisBackend } from '../../lib/backends/redis';
import { LockService, type LockServiceInit } from '../../lib/core/lock-service';
import { type RedisServer, startRedis } from '../support/servers/redis';

/** Creates a temporary folder, a Redis server and a `LockService` for a test file. The fields of `store` are set before the first test. */
export function setUp(options: Partial<LockServiceInit> = {}): {
  folder: string;
  store: { redis: RedisServer; locks: LockService };
} {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-cli-'));
  const store = {} as { redis: RedisServer; locks: LockService };
  beforeAll(async () => {
    store.redis = await startRedis();
    const backend = redisBackend({ url: store.redis.url, commandTimeout: '15s' });
    store.locks = new LockService({ backend, ...options });
  });
  afterAll(async () => {
    await store.locks.close();
    await store.redis.stop();
    rmSync(folder, { recursive: true, force: true });
  });
  return { folder, store };
}
