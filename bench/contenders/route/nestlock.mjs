import { redisBackend } from '../../../dist/backends/redis/index.mjs';
import { DistributedLock, LockModule } from '../../../dist/index.mjs';

export const create = (url) => ({
  imports: [LockModule.forRoot({ backend: redisBackend(url) })],
  decorators: [DistributedLock('order:{id}')],
});
