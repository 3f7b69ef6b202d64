import { warnOfMistake } from '../../core/input/checks';
import { LockConfigError } from '../../core/errors';
import { adviceOn } from '../../core/input/option-names';
import { takeParameters } from '../kit/connection-url';
import { loadDriver } from '../kit/driver';
import { isCluster, only, type OwnRedisClient, type RedisClient, retryStrategy } from './client';
import { isReadOnly } from './failures';
import { isNodeRedis } from './node-redis/clients';
import { NodeRedisCluster } from './node-redis/cluster';
import { connectLike } from './node-redis/connect';
import { NodeRedisConnection } from './node-redis/connection';
import type { RedisAddress, RedisSettings } from './options';
import { patience } from './patience';
import { followNewest } from './sentinels';

/** The part of ioredis that nestlock uses. */
interface Driver {
  readonly default: { new (...args: unknown[]): OwnRedisClient; readonly defaultOptions?: object };
  readonly Cluster: new (...args: unknown[]) => OwnRedisClient;
}

interface Credentials {
  readonly username?: string;
  readonly password?: string;
}

/**
 * What a copy of the application's client keeps: where the keys are, and how to get there. Everything else is decided here, since an
 * application sets it for its own commands: limits, replicas, the types of replies. Time-outs are those of the backend.
 */
const PLACE: readonly string[] = [
  ...['host', 'port', 'path', 'family', 'tls', 'natMap', 'Connector', 'protocol', 'disableClientInfo'],
  ...['username', 'password', 'db', 'keyPrefix'],
  ...['sentinels', 'name', 'role', 'sentinelUsername', 'sentinelPassword', 'sentinelTLS', 'enableTLSForSentinelMode'],
  ...['connectTimeout', 'sentinelCommandTimeout'],
  ...['dnsLookup', 'useSRVRecords', 'resolveSrv', 'enableReadyCheck', 'redisOptions'], // of a Cluster
];

/** Options of the backend's own clients, unless the application sets others for them. */
const DEFAULTS = {
  retryStrategy,
  enableReadyCheck: false, // it needs INFO, which some managed servers do not have. Commands are repeated while a server loads its data
  maxRetriesPerRequest: null, // each operation has its own timeout
  keepAlive: 10_000, // in ms, so that firewalls drop fewer connections; ioredis ignores it for nodes of a Cluster
  disconnectTimeout: 200, // in ms; `close` has already waited for replies
  reconnectOnError: isReadOnly,
};

/**
 * Creates a client, which connects with its first command. Copies the settings of the application's client if there is one. Locks
 * cannot share that client: a `SELECT`, a `MULTI`, a blocking command or `quit()` would affect them. @throws LockConfigError
 */
export function createClient({
  client,
  url,
  cluster,
  sentinels,
  name = 'mymaster',
  options,
  commandTimeout,
  grace,
}: RedisSettings): OwnRedisClient {
  // With `grace`, a request must not be sent again before the process has joined the server. If one about the client is lost, ioredis 5 takes
  // a closed connection for a good one.
  const retries = grace === undefined ? {} : { maxRetriesPerRequest: 0, disableClientInfo: true };
  const timeout = Math.max(commandTimeout, 1_000); // connecting takes several answers
  const timeouts = { connectTimeout: timeout, sentinelCommandTimeout: timeout };
  if (client) {
    if (isNodeRedis(client)) return connectLike(client, timeout);
    return duplicate(client, timeouts, { failoverDetector: true, ...retries });
  }
  const { default: Redis, Cluster } = loadDriver<Driver>({
    caller: 'redisBackend',
    name: 'ioredis',
    versions: ['5', '6'],
    alternative: { inCode: '. Or pass a client of node-redis: redisBackend(createClient({ url })).', inCommand: '' },
    load(part, fail) {
      try {
        return (part === 'manifest' ? require('ioredis/package.json') : require('ioredis')) as unknown;
      } catch (error) {
        return fail(error);
      }
    },
  });
  if (typeof Redis !== 'function') {
    throw new LockConfigError(
      'ioredis has no default export. If a test mocks it, use ioredis-mock, or LockTestingModule of nestlock/testing.',
    );
  }
  const lazyConnect = true;
  if (cluster) {
    const redisOptions = { ...timeouts, ...(options as { redisOptions?: object }).redisOptions };
    return ofCluster(
      new Cluster(cluster, { clusterRetryStrategy: retryStrategy, ...options, redisOptions, lazyConnect }),
    );
  }
  warnOfUnknown(Object.keys({ ...takeParameters(url ?? '').taken, ...options }), Redis);
  const ofSentinels = sentinels && {
    failoverDetector: true,
    ...(url?.startsWith('rediss:') && tlsOfSentinels(options)),
  };
  const all = { ...DEFAULTS, ...timeouts, ...ofSentinels, ...options, lazyConnect, ...retries };
  const rest = sentinels ? { ...all, sentinels, name } : all;
  return lasting(url === undefined ? new Redis(rest) : new Redis(url, rest));
}

/** Options of ioredis that have no default value. */
const WITHOUT_DEFAULT = /^(path|tls|Connector|scripts|monitor|preferredSlaves|himport.*|.*Queue|sentinel.*|.*Timeout)$/;

/** ioredis says nothing about a misspelt option. Without it, the locks may be in another place, or have other keys. */
function warnOfUnknown(names: readonly string[], { defaultOptions: known }: Partial<Driver['default']>): void {
  for (const name of known ? names : [])
    if (!Object.hasOwn(known!, name) && !WITHOUT_DEFAULT.test(name))
      warnOfMistake('ARGUMENT', `ioredis has no option "${name}", and ignores it. ${adviceOn(name, known!)}`.trimEnd());
}

/** Connects to the Cluster of a node, as the client of that node does. */
export function createClusterClient(node: OwnRedisClient, settings: RedisSettings): OwnRedisClient {
  const { host, port, tls } = node.options as RedisAddress & { readonly tls?: unknown };
  const keepName = (name: string, done: (error: null, name: string) => void): void => done(null, name); // it is in the certificate
  const options = { redisOptions: only(PLACE, node.options), ...(tls ? { dnsLookup: keepName } : {}) };
  return createClient({ ...settings, url: undefined, cluster: [{ host, port }], options });
}

/** ioredis would connect to the sentinels without TLS, and then also to the servers. */
function tlsOfSentinels({ tls = true }: { readonly tls?: unknown }): object {
  return { enableTLSForSentinelMode: true, sentinelTLS: tls };
}

/** Opens a second connection to the same server, for notifications. */
export function createSubscriber(client: RedisClient): OwnRedisClient {
  if (client instanceof NodeRedisConnection || client instanceof NodeRedisCluster) return client.duplicate();
  // `Subscriber` subscribes after each reconnection, and tests the subscription.
  return duplicate(client, { keyPrefix: '' }, { lazyConnect: false, autoResubscribe: false });
}

/** @param nodeOptions - also apply to the nodes of a Cluster */
function duplicate(client: RedisClient, nodeOptions: object, rest: object = {}): OwnRedisClient {
  const create = client.duplicate.bind(client) as (...args: unknown[]) => OwnRedisClient;
  const options = { lazyConnect: true, ...nodeOptions, ...rest };
  if (!('status' in client)) return create(); // ioredis-mock, which has no defaults for options that are undefined
  if (!isCluster(client)) {
    const copy = lasting(create({ ...only(PLACE, client.options), ...DEFAULTS, ...options, ...databaseOf(client) }));
    copy.on('close', () => {
      const { username, password } = (client.options ?? {}) as Credentials; // they may have been rotated
      Object.assign(copy.options ?? {}, { username, password });
    });
    return copy;
  }
  const redisOptions = { ...only(PLACE, client.options?.redisOptions), ...nodeOptions }; // ioredis 5 does not merge them
  const copyOptions = { ...only(PLACE, client.options), ...options, clusterRetryStrategy: retryStrategy, redisOptions };
  return ofCluster(create([], copyOptions));
}

interface Selection {
  readonly select?: number;
}

/** The database that the application has chosen with `select()`. While ioredis reconnects, only `prevCondition` has it. */
function databaseOf(client: RedisClient): { readonly db?: number } {
  const { prevCondition, condition } = client as { prevCondition?: Selection | null; condition?: Selection };
  const db = (prevCondition ?? condition)?.select;
  return db === undefined ? {} : { db };
}

/**
 * Makes a client reconnect after its `end` event, unless it was closed on purpose. With Sentinel, ioredis stops reconnecting if
 * a failover is reported while it looks for the primary. Then no lock would work until the process is restarted.
 */
function lasting(client: OwnRedisClient): OwnRedisClient {
  const disconnect = client.disconnect.bind(client);
  let isClosed = false;
  let tries = 0;
  client.disconnect = (reconnect = false) => {
    isClosed ||= !reconnect;
    disconnect(reconnect);
  };
  letExit(client);
  patience()(client);
  followNewest(client);
  client.on('failoverSubscribed', () => {
    const { failoverDetector } = (client as Partial<SentinelConnections>).connector ?? {};
    for (const sentinel of failoverDetector?.sentinels ?? []) letExit(sentinel.client);
  });
  client.on('ready', () => (tries = 0));
  client.on('end', () => {
    if (isClosed) return;
    const connect = (): void => {
      if (!isClosed) client.connect().catch(() => undefined); // it emits `end` again
    };
    setTimeout(connect, retryStrategy(++tries)).unref();
  });
  return client;
}

/** The connections of ioredis to sentinels that would report a failover. */
interface SentinelConnections {
  readonly connector?: {
    readonly failoverDetector?: { readonly sentinels: readonly { client: OwnRedisClient }[] } | null;
  };
}

/**
 * Lets the process exit although the client is connected. While there are requests, the timer of `Batcher` keeps it alive.
 * And lets nothing crash it: a socket that ioredis closes while TLS begins can report a second error, to which nobody listens.
 */
function letExit(client: OwnRedisClient): void {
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

/** The same for the nodes of a Cluster, and for the connection on which it subscribes. */
function ofCluster(client: OwnRedisClient): OwnRedisClient {
  client.on('+node', letExit);
  client.on('+node', patience());
  const subscribe = client.subscribe.bind(client);
  client.subscribe = async (...channels) => {
    const answer = await subscribe(...channels);
    const { subscriber } = client as { subscriber?: { getInstance?(): OwnRedisClient | null } };
    subscriber?.getInstance?.()?.stream?.unref?.();
    return answer;
  };
  return client;
}
