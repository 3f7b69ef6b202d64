import type { RedisClient } from './connection/client';

/**
 * Runs INFO in a script, because a proxy may forward the command itself to any of its servers, or disconnect.
 *
 * @param key - selects the server behind a proxy. It is not read, but the Redis user needs access to it
 */
export function infoInScript(client: RedisClient, key: string): Promise<unknown> {
  return client.eval("return redis.call('INFO')", 1, key);
}

/** Returns a field of an INFO reply, or `undefined` if the server does not report it. */
export function fieldOf(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*)`, 'm').exec(info)?.[1];
}
