import { redisBackend } from '../../../../lib/backends/redis';
import { LockService } from '../../../../lib/core/lock-service';

/** Loaded without its types, which do not match our version of ioredis. */
const RedisMock = jest.requireActual<{ default: new () => never }>('ioredis-mock').default;

test('locks work in a client of ioredis-mock', async () => {
  const [a, b] = [1, 2].map(() => new LockService({ backend: redisBackend(new RedisMock()) })) as [
    LockService,
    LockService,
  ];
  const lock = await a.acquire('k');
  expect(await b.tryAcquire('k')).toBeNull();
  await lock.release();
  await expect(b.run('k', () => 'works')).resolves.toBe('works');
  await Promise.all([a.close(), b.close()]);
});
