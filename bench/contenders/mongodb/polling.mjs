import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Retries `tryAcquire` until it succeeds, for locks that have no built-in waiting.
 * Each delay is random, between 0.5 and 1.5 times `retryDelay`.
 *
 * @param tryAcquire - resolves to a function that releases the lock, or to nothing if the lock is held
 */
export const polling = (tryAcquire, retryDelay) => ({
  async run(key, section) {
    let release;
    while (!(release = await tryAcquire(key))) await sleep(retryDelay * (0.5 + Math.random()));
    const result = await section();
    await release();
    return result;
  },
});
