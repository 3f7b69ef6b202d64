import { isIP } from 'node:net';
import type { SqlStrategy } from 'nestlock/postgres';
import { chooseStrategy } from './strategies';

/** The app's environment variables. */
export interface Settings {
  /** HOST: the IP address on which `npm start` listens, or `localhost`; `0.0.0.0` for all interfaces. Default: `127.0.0.1`. */
  readonly host: string;
  /** PORT: the port of the app; 0 for any free port. Default: 3000. */
  readonly port: number;
  /** POD_NAME: what the reports call this instance. Default: its process id. */
  readonly pod: string;
  /** INVENTORY_URL: the inventory with the seats. Default: `npm start` runs its own. */
  readonly inventoryUrl: string | undefined;
  /** LOCKING: `on` (default), or `off` to see what happens without locks. */
  readonly locking: boolean;
  /** LOCK_BACKEND: the store of the locks, one of `backends`. Default: `memory`. */
  readonly lockBackend: string;
  /** LOCK_URL: the URL of that store, or the path of the file of sqlite. Default: its usual place on this machine. */
  readonly lockUrl: string | undefined;
  /** LOCK_PREFIX: the prefix of the keys, for several shops that share a store. Default: that of nestlock. */
  readonly lockPrefix: string | undefined;
  /** LOCK_TTL: how long locks stay held after a crash, such as `5s`. Default: that of the store. */
  readonly lockTtl: string | undefined;
  /** LOCK_WAIT_TIMEOUT: how long a request waits for a lock before it is answered with 423. Default: `30s`. */
  readonly lockWaitTimeout: string;
  /**
   * LOCK_STRATEGY: how a database keeps the locks. With `transaction` and `optimistic`, the seats are in the same database,
   * otherwise in the inventory. Default: `lease`. Other stores have no strategies.
   */
  readonly lockStrategy: SqlStrategy | undefined;
}

/** @throws Error if a variable has an invalid value */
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
