import { redisBackend } from '../../../dist/backends/redis/index.mjs';
import { nestlock } from '../nestlock.mjs';

/** Creates a service that does not await the reply to a release. */
export const create = (redis, { ttl }) => nestlock({ backend: redisBackend(redis), ttl, confirmRelease: false });
