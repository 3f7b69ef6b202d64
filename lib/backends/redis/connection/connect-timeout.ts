import { messageOf } from '../../kit/unavailable';
import type { OwnRedisClient } from './client';

/** The upper limit of the growing connect timeout, in ms, unless the configured timeout is longer. */
const MAX_CONNECT_TIMEOUT = 10_000;

/** The number of failed connection attempts between two increases of the connect timeout. */
const FAILURES_PER_STEP = 4;

/**
 * Returns the timeout for the next connection attempt, in ms. It starts short, so that an unresponsive host costs little time. It grows so
 * that a slow host is reached eventually: a DNS lookup may need longer, and so may the TLS handshakes of many clients at once.
 */
export function connectTimeoutAfter(failures: number, timeout: number): number {
  return Math.max(timeout, Math.min(timeout * (1 + Math.floor(failures / FAILURES_PER_STEP)), MAX_CONNECT_TIMEOUT));
}

type Timeouts = Partial<Record<'connectTimeout' | 'sentinelCommandTimeout', number>>;

/** Returns a function that sets up an ioredis client to raise its connect timeouts after repeated timeouts, and reset them on success. */
export function connectTimeoutAdjuster(): (client: OwnRedisClient) => void {
  let failures = 0;
  return (client) => {
    const options = (client.options ?? {}) as Timeouts;
    const { connectTimeout, sentinelCommandTimeout } = options;
    const count = (sum: number): void => {
      failures = sum;
      if (connectTimeout) options.connectTimeout = connectTimeoutAfter(sum, connectTimeout);
      if (sentinelCommandTimeout) options.sentinelCommandTimeout = connectTimeoutAfter(sum, sentinelCommandTimeout);
    };
    count(failures);
    client.on('error', (error) => /timed ?out/i.test(messageOf(error)) && count(failures + 1));
    client.on('ready', () => count(0));
  };
}
