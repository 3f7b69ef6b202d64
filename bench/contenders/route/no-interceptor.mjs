import { redisBackend } from '../../../dist/backends/redis/index.mjs';
import { LockModule } from '../../../dist/index.mjs';

/** The application imports `LockModule` without its global interceptor, and the route has no lock. */
export const create = (url) => ({
  imports: [LockModule.forRoot({ backend: redisBackend(url), globalInterceptor: false })],
  decorators: [],
});
