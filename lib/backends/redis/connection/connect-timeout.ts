import { messageOf } from '../../kit/unavailable';
import type { OwnRedisClient } from './client';

/** The upper limit of the growing connect timeout, in ms, unless the configured timeout is longer. */
const MAX_CONNECT_TIMEOUT = 10_000;

/** The number of failed connection attempts between two increases of the connect timeout. */
const FAILURES_PER_STEP = 4;

/**
 * Returns the timeout for the next connection attempt, in ms. It starts short, so that an unresponsive host costs
 * little time. It grows so that a slow host is reached eventually: a DNS lookup may need longer, and so may the TLS
 * handshakes of many clients at once.
 */
export function connectTimeoutAfter(failures: number, timeout: number): number {
  const steps = Math.floor(failures / FAILURES_PER_STEP);
  const grown = Math.min(timeout * (1 + steps), MAX_CONNECT_TIMEOUT);
  return Math.max(timeout, grown);
}

type Timeouts = Partial<Record<'connectTimeout' | 'sentinelCommandTimeout', number>>;

/**
 * Returns a function that sets up an ioredis client to raise its connect timeouts after repeated timeouts, and reset
 * them on success.
 */
export function connectTimeoutAdjuster(): (client: OwnRedisClient) => void {
  let failures = 0;
  return (client) => {
    const options = (client.options ?? {}) as Timeouts;
    const { connectTimeout, sentinelCommandTimeout } = options;
    const setFailures = (count: number): void => {
      failures = count;
      if (connectTimeout) options.connectTimeout = connectTimeoutAfter(count, connectTimeout);
      if (sentinelCommandTimeout) options.sentinelCommandTimeout = connectTimeoutAfter(count, sentinelCommandTimeout);
    };

    setFailures(failures);
    client.on('error', (error) => {
      if (/timed ?out/i.test(messageOf(error))) setFailures(failures + 1);
    });
    client.on('ready', () => setFailures(0));
  };
}
