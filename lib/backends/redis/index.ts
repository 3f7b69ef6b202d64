export type { RedisClient } from './connection/client';
export type { NodeRedisClient } from './connection/node-redis/clients';
export type { RedisAddress, RedisBackendOptions } from './connection/options';
export { redisBackend } from './redis.backend';
