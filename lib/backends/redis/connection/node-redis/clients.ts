import { systemClock } from '../../../../core/runtime/clock';
import { Timeouts } from '../../../kit/timeouts';
import { without } from '../client';

/**
 * A node-redis client (the `redis` package) from `createClient()` or `createCluster()` in version 5 or 6, or from
 * `createSentinel()` in version 6. nestlock copies its connection settings and opens separate connections.
 */
export interface NodeRedisClient {
  /** Whether the client is connected or connecting. */
  readonly isOpen: boolean;
  /** Creates a client with the same settings. */
  duplicate(...args: never[]): unknown;
  /** Closes the client immediately. */
  destroy(): unknown;
  /** Sends a raw command. */
  sendCommand(...args: never[]): Promise<unknown>;
}

interface Client extends NodeRedisClient {
  readonly _keyPrefix?: string | Buffer | undefined;
  connect(): Promise<unknown>;
  on(event: string, listener: (error: unknown) => void): unknown;
  removeListener(event: string, listener: (error: unknown) => void): unknown;
}

/** A client from `createClient()`, with one connection. */
export interface SingleClient extends Client {
  readonly options?: { readonly socket?: object; readonly keyPrefix?: unknown };
  duplicate(overrides: object): SingleClient;
  destroy(): void;
  sendCommand(args: readonly string[]): Promise<unknown>;
  subscribe(channel: string, listener: (text: string, channel: string) => void): Promise<void>;
  unref(): void;
}

export interface SentinelClient extends Client {
  readonly _self: SentinelClient;
  duplicate(overrides: object): SentinelClient;
  destroy(): Promise<void>;
  _execute<T>(isReadonly: boolean, run: (primary: SingleClient) => Promise<T>): Promise<T>;
}

export interface ClusterNode {
  readonly host: string;
  readonly port: number;
  /** The node's address as the Cluster reports it. */
  readonly address: string;
}

export interface ClusterClient extends Client {
  readonly _options: {
    readonly rootNodes?: unknown;
    readonly keyPrefix?: unknown;
    readonly defaults?: { readonly socket?: object };
  };
  readonly masters: readonly ClusterNode[];
  readonly slots: readonly { readonly master: ClusterNode }[];
  duplicate(overrides: object): ClusterClient;
  nodeClient(node: ClusterNode): Promise<SingleClient>;
}

export function isNodeRedis(value: object): value is NodeRedisClient {
  const { duplicate, destroy, sendCommand } = value as Partial<NodeRedisClient>;
  return [duplicate, destroy, sendCommand].every((method) => typeof method === 'function');
}

export function isNodeRedisCluster(client: NodeRedisClient): client is ClusterClient {
  return 'nodeClient' in client;
}

/** The timeout for discovering the nodes of a Cluster, in ms. */
const SEARCH_TIMEOUT = 10_000;

const timeouts = new Timeouts(systemClock);

const ignore = (): void => undefined;

/**
 * Options that are not copied, because they are meant for the application's own commands.
 * `NodeRedisConnection` adds `keyPrefix` itself.
 */
const NOT_COPIED =
  /^(keyPrefix|name|readonly|pingInterval|commandsQueueMaxLength|disableOfflineQueue|clientSideCache|cacheTypeMapping|emitInvalidate|himportRegistry|metrics)$/;

/**
 * Creates a client for the same server and database.
 *
 * @param socket - socket options to override, such as the address and the connect timeout
 */
export function copyOf(client: SingleClient, socket: object = {}): SingleClient {
  const copy = client.duplicate({
    ...without(NOT_COPIED, client.options),
    socket: {
      ...client.options?.socket, // includes the TLS options
      reconnectStrategy: false,
      socketTimeout: undefined,
      keepAlive: undefined,
      ...socket,
    },
    commandOptions: { timeout: undefined }, // disables node-redis's default timeout for each command
    maintNotifications: 'disabled', // see `DEFAULTS` in ../connect.ts
  });
  copy.unref();
  return copy;
}

/** Creates a client that only discovers the nodes of a Cluster when it connects, and keeps no connections open. */
export function discoveryClientOf(cluster: ClusterClient, connectTimeout: number): ClusterClient {
  const { defaults } = cluster._options;
  const socket = { ...defaults?.socket, reconnectStrategy: false, socketTimeout: SEARCH_TIMEOUT / 2, connectTimeout };

  const client = cluster.duplicate({
    defaults: { ...defaults, socket },
    minimizeConnections: true,
    useReplicas: false,
    clientSideCache: undefined,
  });
  client.on('error', ignore);
  return client;
}

/** Connects a client. Rejects with the underlying error, which node-redis only reports in an `error` event. */
export async function connected(search: Client, timeout = SEARCH_TIMEOUT): Promise<void> {
  let reason: unknown;
  const onError = (error: unknown): void => {
    reason = error;
  };
  search.on('error', onError);

  try {
    await timeouts.limit(timeout, search.connect(), () => new Error(`no answer within ${timeout} ms`));
  } catch (error) {
    throw reason ?? error;
  } finally {
    search.removeListener('error', onError);
  }
}
