import { messageOf } from '../../kit/unavailable';
import type { OwnRedisClient } from './client';

/** How long a silent host is waited for at most, in ms, unless the application wants more. */
const LONGEST = 10_000;

/** After so many attempts to connect, the next ones get more time. */
const ATTEMPTS = 4;

/**
 * How long the next attempt to connect may take, in ms. A silent host must not cost much time, but a slow one must be reached at last:
 * a name server may need longer, and so may the TLS handshakes of many clients at once.
 */
export function patienceAfter(failures: number, timeout: number): number {
  return Math.max(timeout, Math.min(timeout * (1 + Math.floor(failures / ATTEMPTS)), LONGEST));
}

type Timeouts = Partial<Record<'connectTimeout' | 'sentinelCommandTimeout', number>>;

/** Returns a function that lets clients of ioredis wait longer the more often they have waited in vain. */
export function patience(): (client: OwnRedisClient) => void {
  let failures = 0;
  return (client) => {
    const options = (client.options ?? {}) as Timeouts;
    const { connectTimeout, sentinelCommandTimeout } = options;
    const count = (sum: number): void => {
      failures = sum;
      if (connectTimeout) options.connectTimeout = patienceAfter(sum, connectTimeout);
      if (sentinelCommandTimeout) options.sentinelCommandTimeout = patienceAfter(sum, sentinelCommandTimeout);
    };
    count(failures);
    client.on('error', (error) => /timed ?out/i.test(messageOf(error)) && count(failures + 1));
    client.on('ready', () => count(0));
  };
}
