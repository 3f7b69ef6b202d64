import { IoredisAdapter, createLock } from 'redlock-universal';

export const retryDelays = { default: 100, fast: 1 };

export function create(redis, { ttl, retryDelay }) {
  const adapter = new IoredisAdapter(redis);
  let last;
  // Reuses the lock object of a frequently locked key, because every new lock object checks the connection before it acquires the lock.
  const lockOf = (key) => {
    if (last?.key !== key)
      last = { key, lock: createLock({ adapter, key, ttl, retryDelay, retryAttempts: Number.MAX_SAFE_INTEGER }) };
    return last.lock;
  };
  return { run: (key, section) => lockOf(key).using(section) };
}
