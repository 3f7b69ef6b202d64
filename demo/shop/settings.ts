import { isIP } from 'node:net';
import type { SqlStrategy } from 'nestlock/postgres';
import { chooseStrategy } from './strategies';

/** The app's environment variables. */
export interface Settings {
  /** HOST: the IP address on which `npm start` listens, or `localhost`; `0.0.0.0` for all interfaces. Default: `127.0.0.1`. */
  readonly host: string;
  /** PORT: the port of the app; 0 for any free port. Default: 3000. */
  readonly port: number;
  /** POD_NAME: the name of this instance in the reports. Default: the process ID. */
  readonly pod: string;
  /** INVENTORY_URL: the URL of the inventory, which stores the seats. Default: `npm start` starts an inventory. */
  readonly inventoryUrl: string | undefined;
  /** LOCKING: `on` (default), or `off` to see what happens without locks. */
  readonly locking: boolean;
  /** LOCK_BACKEND: the lock backend, a key of `backends`. Default: `memory`. */
  readonly lockBackend: string;
  /** LOCK_URL: the store's URL, or the file path for sqlite. Default: the store's usual address on localhost. */
  readonly lockUrl: string | undefined;
  /** LOCK_PREFIX: the key prefix, for several shops that share a store. Default: nestlock's default prefix. */
  readonly lockPrefix: string | undefined;
  /** LOCK_TTL: how long locks stay held after a crash, such as `5s`. Default: the backend's default. */
  readonly lockTtl: string | undefined;
  /** LOCK_WAIT_TIMEOUT: how long a request waits for a lock before the client receives 423. Default: `30s`. */
  readonly lockWaitTimeout: string;
  /**
   * LOCK_STRATEGY: the locking strategy of a SQL backend. With `transaction` and `optimistic`, the seats are stored in the
   * same database, otherwise in the inventory. Default: `lease`. Other backends have no strategies.
   */
  readonly lockStrategy: SqlStrategy | undefined;
}

/**
 * Reads and validates the environment variables.
 *
 * @throws Error if a variable has an invalid value
 */
export function readSettings(env: NodeJS.ProcessEnv): Settings {
  const read = (name: string): string | undefined => env[name] || undefined;
  const host = read('HOST') ?? '127.0.0.1';
  // Host names are rejected: some shells export the name of the machine as HOST, which would expose the page unnoticed.
  if (host !== 'localhost' && isIP(host) === 0) {
    throw new Error(`Expected HOST to be an IP address, such as 127.0.0.1, or "localhost", got "${host}"`);
  }
  const port = Number(read('PORT') ?? 3000);
  if (!Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new Error(`Expected PORT to be a number from 0 to 65535, got "${env['PORT']}"`);
  }
  const locking = read('LOCKING') ?? 'on';
  if (locking !== 'on' && locking !== 'off') throw new Error(`Expected LOCKING to be "on" or "off", got "${locking}"`);
  const lockBackend = read('LOCK_BACKEND') ?? 'memory';
  return {
    host,
    port,
    pod: read('POD_NAME') ?? String(process.pid),
    inventoryUrl: read('INVENTORY_URL'),
    locking: locking === 'on',
    lockBackend,
    lockUrl: read('LOCK_URL'),
    lockPrefix: read('LOCK_PREFIX'),
    lockTtl: read('LOCK_TTL'),
    lockWaitTimeout: read('LOCK_WAIT_TIMEOUT') ?? '30s',
    lockStrategy: chooseStrategy('LOCK_STRATEGY', read('LOCK_STRATEGY'), lockBackend),
  };
}
