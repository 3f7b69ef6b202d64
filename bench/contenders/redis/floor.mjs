import { randomBytes } from 'node:crypto';

const ACQUIRE = `
  if redis.call('exists', KEYS[2]) == 1 or not redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 0 end
  return redis.call('incr', KEYS[3])`;
const RELEASE = `
  if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
  redis.call('del', KEYS[1])
  return 1 + redis.call('exists', KEYS[2])`;

/**
 * Creates a baseline lock from the smallest Lua scripts that also generate a fencing token and check for a queue of waiters.
 * The lock has no waiting, renewal, timeouts or checks.
 */
export async function create(redis, { ttl }) {
  const [acquire, release] = await Promise.all([ACQUIRE, RELEASE].map((script) => redis.script('LOAD', script)));
  const owner = randomBytes(16).toString('hex');
  let calls = 0;
  return {
    async run(key, section) {
      const [holder, queue] = [`${owner}${calls++}`, `${key}:queue`];
      await redis.evalsha(acquire, 3, key, queue, 'bench:fence', holder, ttl);
      const result = await section();
      await redis.evalsha(release, 2, key, queue, holder);
      return result;
    },
  };
}
