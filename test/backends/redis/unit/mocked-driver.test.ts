import { LockService } from '../../../../lib/core/lock-service';
import { redisBackend } from '../../../../lib/backends/redis';

jest.mock('ioredis');

test('with a mocked ioredis, opening fails and says what to use instead', async () => {
  const locks = new LockService({ backend: redisBackend('redis://127.0.0.1:1') });
  await expect(locks.open()).rejects.toMatchObject({
    code: 'LOCK_CONFIG',
    message: expect.stringMatching(/mocks it, use ioredis-mock, or LockTestingModule/),
  });
});
