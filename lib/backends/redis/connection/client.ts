import { randomInt } from 'node:crypto';
import { LockConfigError } from '../../../core/errors';

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in Node's EventEmitter: no other type fits all clients
type Listener = (...args: any[]) => void;

/**
 * An ioredis 5 or 6 client (`Redis` or `Cluster`), or a compatible client. nestlock copies its connection settings and opens
 * separate connections.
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

/** The state of the connection, in the words of ioredis. Its mocks have none, and are always ready. */
export function statusOf(client: { readonly status?: string }): string {
  return client.status ?? 'ready';
}

/** The delay before the next attempt to connect, in ms. Random, so that processes do not all reconnect at once. */
export const retryStrategy = (tries: number): number => Math.min(50 * tries, 1_000) + randomInt(50);

/** Returns options for a copy of a client. Those whose names match are `undefined`, so that the copy uses its defaults. */
export function without(names: RegExp, options: object = {}): object {
  return Object.fromEntries(
    Object.entries(options).map(([name, value]) => [name, names.test(name) ? undefined : (value as unknown)]),
  );
}

/** Creates the error for a driver whose internal state, which has no public equivalent, is not what nestlock expects. */
export function unsupportedDriver(driver: string, setting: string): LockConfigError {
  return new LockConfigError(
    `nestlock cannot read ${setting} from this version of ${driver}, so it cannot tell where to store locks. ` +
      'Pass a URL or addresses to redisBackend() instead of the client, or update nestlock.',
  );
}

/**
 * Lets the process exit although the client is connected. While there are requests, the timer of `Batcher` keeps it alive.
 * And lets nothing crash it: a socket that ioredis closes while TLS begins can report a second error, to which nobody listens.
 */
export function letExit(client: OwnRedisClient): void {
  const disconnect = client.disconnect.bind(client);
  client.disconnect = (reconnect) => {
    client.stream?.on?.('error', () => undefined);
    disconnect(reconnect);
  };
  const unref = (): void => void client.stream?.unref?.();
  unref();
  client.on('connect', unref);
  client.on('reconnecting', () => (client as { reconnectTimeout?: NodeJS.Timeout | null }).reconnectTimeout?.unref());
}
