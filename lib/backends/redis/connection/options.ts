import type { Check } from '../../../core/input/checks';
import {
  butGot,
  checkNames,
  expected,
  flag,
  integer,
  nonEmptyString,
  option,
  plainObject,
  resolveOptions,
  show,
} from '../../../core/input/checks';
import { duration } from '../../../core/input/duration';
import { LockConfigError } from '../../../core/errors';
import type { Duration, OrUndefined } from '../../../core/options';
import { manualPage } from '../../../core/runtime/manual';
import { takeParameters } from '../../kit/connection-url';
import { checkSources, source } from '../../kit/sources';
import { isCluster, type RedisClient } from './client';
import { isNodeRedis, isNodeRedisCluster, type NodeRedisClient } from './node-redis/clients';
import { plainUrl, redisUrl } from './url';

/** The address of a Cluster node or a sentinel. */
export interface RedisAddress {
  /** A host name or an IP address. */
  host: string;
  /** The TCP port. */
  port: number;
}

/** Options for `redisBackend()`. Pass exactly one of `client`, `url`, `cluster` and `sentinels`, or only `options`. */
export interface RedisBackendOptions {
  /**
   * An ioredis, iovalkey or node-redis client. nestlock copies its connection settings and opens separate connections.
   */
  client?: RedisClient | NodeRedisClient;
  /**
   * The connection URL, such as `redis://user:password@cache:6379/0`, or the path of a Unix socket. Use `rediss://…`
   * for TLS, and `redis://s1,s2?sentinel=mymaster&grace=30s` for Sentinel. The query string can contain ioredis
   * options, such as `?keyPrefix=shop:`.
   *
   * URL-encode the values of the query string. With Sentinel, the query can also contain `sentinelUsername` and
   * `sentinelPassword`. A Unix socket takes its database as a parameter, as in `/run/redis.sock?db=2`.
   */
  url?: string;
  /** The addresses or URLs of one or more Cluster nodes. The other nodes are discovered automatically. */
  cluster?: readonly (string | RedisAddress)[];
  /** The addresses of all sentinels. nestlock queries them to find the primary. */
  sentinels?: readonly RedisAddress[];
  /** The name of the primary in the Sentinel configuration. Requires `sentinels`. Default: `'mymaster'`. */
  name?: string;
  /**
   * Additional ioredis options: for `Cluster` if `cluster` is set, otherwise for `Redis`. Not allowed with `client`.
   * `sentinelRetryStrategy`, `sentinelReconnectStrategy` and `sentinelMaxConnections` have no effect.
   *
   * Connection attempts time out after `commandTimeout` (at least 1 s), rising to 10 s after repeated failures. To
   * change this, set `connectTimeout` (with `cluster`, in `redisOptions`).
   */
  options?: object;
  /**
   * Requires `atLeast` replicas to acknowledge each acquisition and renewal (`WAIT`) within `timeout`. This makes it
   * less likely, but still possible, that a failover loses a lock. `timeout` must be shorter than `commandTimeout`, and
   * defaults to half of it. Default: no acknowledgement is required.
   */
  replicas?: { atLeast: number; timeout?: Duration };
  /**
   * After a restart or failover, new locks wait until all processes have restored their locks, or for at least this
   * period if a process does not reconnect. Set it in all processes, to at least the longest `ttl`.
   * The minimum is 1 s.
   *
   * Failovers are protected only with Sentinel and `min-replicas-to-write`. The option is refused on a Cluster, and has
   * no effect with several shards behind one address. Default: new locks wait for 2 s, even if a holder needs longer.
   */
  grace?: Duration;
  /**
   * How long to wait for a response before the call rejects with `LockUnavailableError`. At least 10 ms.
   * Default: `'2s'`.
   */
  commandTimeout?: Duration;
  /**
   * Whether waiters are notified through pub/sub. Set it to `false` behind a proxy without pub/sub.
   * Waiters then poll up to 20 times per second. Default: `true`.
   */
  notifications?: boolean;
}

const isClient = (value: unknown): value is RedisClient | NodeRedisClient => {
  if (typeof value !== 'object' || value === null) return false;
  if ('internal_send_command' in value || '_mgr' in value) return false;
  const { evalsha, duplicate, on } = value as Partial<RedisClient>;
  return [evalsha, duplicate, on].every((method) => typeof method === 'function') || isNodeRedis(value);
};

const CLIENTS = 'a client of ioredis, iovalkey or node-redis';

const client: Check<RedisClient | NodeRedisClient> = (name, value) => {
  if (isClient(value)) return value;
  throw new LockConfigError(`${expected(name, CLIENTS, value).message}${adviceFor(value)}`);
};

const TOO_OLD = 'nestlock needs node-redis 5 or newer. Run: npm install redis@6';

/** Properties that identify unsupported clients, each with advice for the user. The empty name matches any object. */
const OTHER_CLIENTS: readonly (readonly [property: string, advice: string])[] = [
  ['then', 'Await it.'],
  ['getMasterNode', 'For Sentinel, nestlock needs node-redis 6. Run: npm install redis@6'],
  ['totalClients', 'Pass a client of createClient() instead of a pool.'],
  ['_mgr', 'Pass a client of a single database.'],
  ['isOpen', TOO_OLD],
  ['internal_send_command', TOO_OLD],
  ['', 'Pass the Redis client that it uses, or a URL.'],
];

function adviceFor(value: unknown): string {
  if (typeof value !== 'object' || value === null) return '';
  const [, advice] = OTHER_CLIENTS.find(([property]) => property === '' || property in value)!;
  return ` ${advice}`;
}

const address: Check<RedisAddress> = (name, value) => {
  const { host, port } = (value ?? {}) as Partial<RedisAddress>;
  if (typeof host === 'string' && host !== '' && Number.isInteger(port)) return value as RedisAddress;
  const shown = typeof value === 'object' ? `{ host: ${show(host)}, port: ${show(port)} }` : show(value);
  throw new LockConfigError(`Expected "${name}" to be a list like [{ host: "10.0.0.1", port: 6379 }], got ${shown}.`);
};

const node: Check<string | RedisAddress> = (name, value) =>
  typeof value === 'string' ? plainUrl(name, value) : address(name, value);

function list<T>(check: Check<T>): Check<readonly T[]> {
  return (name, value) => {
    if (Array.isArray(value) && value.length > 0) return value.map((each) => check(name, each));
    throw expected(name, 'a list with at least one address, such as [{ host: "10.0.0.1", port: 6379 }]', value);
  };
}

const OPTIONS = {
  client: source(client),
  url: source(redisUrl),
  cluster: source(list(node)),
  sentinels: source(list(address)),
  name: option(nonEmptyString),
  options: option(plainObject("an object with ioredis's options")),
  replicas: option((_, value) => value),
  commandTimeout: option(duration(10), 2_000),
  grace: option(duration(1_000)),
  notifications: option(flag, true),
};

/** How many replicas must confirm a lock, and how long to wait for them, in ms. */
export interface Replicas {
  readonly atLeast: number;
  readonly timeout: number;
}

/** The validated options, with defaults applied. Durations are in ms. */
export interface RedisSettings extends Pick<RedisBackendOptions, 'client' | 'url' | 'cluster' | 'sentinels' | 'name'> {
  readonly options: object;
  readonly replicas: Replicas | undefined;
  readonly commandTimeout: number;
  readonly grace: number | undefined;
  readonly notifications: boolean;
}

/** Validates the argument of `redisBackend()`, and applies the defaults. @throws LockConfigError */
export function resolveRedisOptions(
  target: string | RedisClient | NodeRedisClient | OrUndefined<RedisBackendOptions>,
): RedisSettings {
  if (typeof target === 'string' || target instanceof URL) return resolveRedisOptions({ url: String(target) });
  if (isClient(target)) return resolveRedisOptions({ client: target });

  const isOptions =
    typeof target === 'object' && target !== null && !['on', 'get', 'then'].some((method) => method in target);
  if (!isOptions) {
    throw new LockConfigError(
      `Expected the argument of redisBackend() to be a URL such as "redis://localhost:6379", ${CLIENTS}, or options, ` +
        `${butGot(target)}${adviceFor(target)}`,
    );
  }

  const given = resolveOptions('redisBackend', target, OPTIONS);
  const { options, name, commandTimeout } = given;
  checkSources('redisBackend', target, ['client', 'url', 'cluster', 'sentinels']);
  if (name !== undefined && !given.sentinels) throw new LockConfigError('"name" can only be used with "sentinels".');
  checkDatabase(takeParameters(given.url?.url ?? '').taken);
  checkDatabase(options ?? {});

  const { grace = given.url?.grace } = given;
  if (grace !== undefined && namesCluster(given)) throw graceOnCluster();

  const wholeGrace = grace === undefined ? undefined : Math.ceil(grace); // Redis only accepts whole ms
  return {
    ...given,
    url: undefined,
    ...given.url,
    grace: wholeGrace,
    options: options ?? {},
    replicas: resolveReplicas(given.replicas, commandTimeout),
  };
}

function namesCluster({ cluster, client }: OrUndefined<Pick<RedisBackendOptions, 'cluster' | 'client'>>): boolean {
  if (client === undefined) return cluster !== undefined;
  return isNodeRedis(client) ? isNodeRedisCluster(client) : isCluster(client);
}

export function graceOnCluster(): LockConfigError {
  return new LockConfigError(
    '"grace" cannot protect the locks of a Cluster. Remove the option, and protect your writes with fencing tokens: ' +
      `see ${manualPage('safety.md#fencing-tokens')}.`,
  );
}

/** Rejects a `db` that is not a number, because NaN would crash ioredis. */
function checkDatabase({ db }: { readonly db?: unknown }): void {
  const parsed = Number.parseInt(String(db ?? 0), 10);
  if (Number.isNaN(parsed)) throw expected('db', 'the number of a database', db);
}

function resolveReplicas(replicas: unknown, commandTimeout: number): Replicas | undefined {
  if (replicas === undefined) return undefined;

  const given = replicas as NonNullable<RedisBackendOptions['replicas']>;
  const { atLeast, timeout } = checkNames('"replicas"', given, { atLeast: 0, timeout: 0 });
  const ms = duration(1)('replicas.timeout', timeout ?? commandTimeout / 2);
  if (ms >= commandTimeout) {
    throw expected('replicas.timeout', `shorter than "commandTimeout", which is ${commandTimeout} ms`, ms);
  }
  return { atLeast: integer(1, 100)('replicas.atLeast', atLeast), timeout: Math.ceil(ms) };
}
