import { randomInt } from 'node:crypto';
import { LockConfigError } from '../../../core/errors';

// `any`, as in Node's EventEmitter: no other type fits all clients.
// eslint-disable-next-line @typescript-eslint/no-explicit-any
type Listener = (...args: any[]) => void;

/**
 * An ioredis 5 or 6 client (`Redis` or `Cluster`), or a compatible client.
 * nestlock copies its connection settings and opens separate connections.
 */
export interface RedisClient {
  /** The connection state, such as `'ready'`. */
  readonly status: string;
  /** The connection settings. */
  readonly options?: object;
  /** Sends `EVALSHA`. */
  evalsha(sha: string, numkeys: number, ...args: string[]): Promise<unknown>;
  /** Sends `EVAL`. */
  eval(script: string, numkeys: number, ...args: string[]): Promise<unknown>;
  /** Sends `INFO`. */
  info(): Promise<string>;
  /** Sends `PUBLISH`. */
  publish(channel: string, message: string): Promise<unknown>;
  /** Creates a pipeline of commands. */
  pipeline(commands?: unknown[][]): { exec(): Promise<readonly (readonly [unknown, unknown?])[] | null> };
  /** Creates a client with the same settings. */
  duplicate(...args: never[]): unknown;
  /** Adds an event listener. */
  on(event: string, listener: Listener): unknown;
  /** Removes an event listener. */
  removeListener(event: string, listener: Listener): unknown;
}

export interface RedisClusterClient extends RedisClient {
  readonly isCluster: true;
  readonly options?: { readonly redisOptions?: object };
  nodes(role: 'master' | 'all'): RedisClient[];
}

/** A client that the backend has created, and has to close. */
export interface OwnRedisClient extends RedisClient {
  /** The socket, once it is connected. A `Cluster` has none. */
  readonly stream?: { unref?(): unknown; on?(event: 'error', listener: Listener): unknown };
  connect(): Promise<unknown>;
  subscribe(...channels: string[]): Promise<unknown>;
  disconnect(reconnect?: boolean): void;
}

export function isCluster(client: RedisClient): client is RedisClusterClient {
  return (client as Partial<RedisClusterClient>).isCluster === true;
}

/** Returns the connection state as ioredis names it. Mocks of ioredis have no state, and count as ready. */
export function statusOf(client: { readonly status?: string }): string {
  return client.status ?? 'ready';
}

/**
 * Returns the delay before the next connection attempt, in ms.
 * The jitter keeps processes from all reconnecting at once.
 */
export const retryStrategy = (attempts: number): number => Math.min(50 * attempts, 1_000) + randomInt(50);

/**
 * Copies client options, and sets the options that match `names` to `undefined`, so that a duplicated client
 * uses its defaults.
 */
export function without(names: RegExp, options: object = {}): object {
  return Object.fromEntries(
    Object.entries(options).map(([name, value]) => [name, names.test(name) ? undefined : (value as unknown)]),
  );
}

/**
 * Creates the error for a driver version in which nestlock cannot read a setting.
 * These settings are only available in private fields.
 */
export function unsupportedDriver(driver: string, setting: string): LockConfigError {
  return new LockConfigError(
    `nestlock cannot read ${setting} from this version of ${driver}, so it cannot tell where to store locks. ` +
      'Update nestlock, or pass a URL or addresses to redisBackend() instead of the client, ' +
      'with the same database and "keyPrefix".',
  );
}

/**
 * Lets the process exit while the client is connected. The timer of `Batcher` keeps the process alive while requests
 * are pending. Also prevents a crash: a socket that ioredis closes during the TLS handshake can emit a second error,
 * which has no listener.
 */
export function allowProcessExit(client: OwnRedisClient): void {
  const disconnect = client.disconnect.bind(client);
  client.disconnect = (reconnect) => {
    client.stream?.on?.('error', () => undefined);
    disconnect(reconnect);
  };

  const unref = (): void => {
    client.stream?.unref?.();
  };
  unref();
  client.on('connect', unref);
  client.on('reconnecting', () => (client as { reconnectTimeout?: NodeJS.Timeout | null }).reconnectTimeout?.unref());
}
