import Redlock from 'redlock';

export const retryDelays = { default: 200, fast: 10 };

export function create(redis, { ttl, retryDelay }) {
  // Set the jitter to half of the retry delay, which is the same ratio as in Redlock's defaults.
  const redlock = new Redlock([redis], { retryCount: -1, retryDelay, retryJitter: retryDelay / 2 });
  return { run: (key, section) => redlock.using([key], ttl, section) };
}
