import type { Check } from '../../core/input/checks';
import {
  butGot,
  checkNames,
  expected,
  flag,
  integer,
  nonEmptyText,
  option,
  plainObject,
  resolveOptions,
  show,
} from '../../core/input/checks';
import { duration } from '../../core/input/duration';
import { LockConfigError } from '../../core/errors';
import type { Duration, OrUndefined } from '../../core/input/options';
import { takeParameters } from '../kit/connection-url';
import { checkSources, source } from '../kit/sources';
import type { RedisClient } from './client';
import { isNodeRedis, type NodeRedisClient } from './node-redis/clients';
import { plainUrl, redisUrl } from './url';

/** The address of a Cluster node or a sentinel. */
export interface RedisAddress {
  /** A host name or an IP address. */
  host: string;
  /** The TCP port. */
  port: number;
}

/** Options of `redisBackend`. Pass exactly one of `client`, `url`, `cluster` and `sentinels`, or only `options`. */
export interface RedisBackendOptions {
  /** A client of ioredis, iovalkey or node-redis. nestlock copies its settings, and uses its own connections. */
  client?: RedisClient | NodeRedisClient;
  /**
   * Such as `redis://user:password@cache:6379/0`, `rediss://…` for TLS, `redis://s1,s2?sentinel=mymaster&grace=30s` for Sentinel, or the
   * path of a socket. It can have options of ioredis, such as `?keyPrefix=shop:`.
   */
  url?: string;
  /** Addresses or URLs of some nodes of a Cluster. The others are discovered. */
  cluster?: readonly (string | RedisAddress)[];
  /** The addresses of the sentinels, which know the primary. */
  sentinels?: readonly RedisAddress[];
  /** The name of the primary in the sentinels. Default: `'mymaster'`. */
  name?: string;
  /** Further options for ioredis: for `Cluster` with `cluster`, otherwise for `Redis`. */
  options?: object;
  /**
   * How many replicas must confirm each lock and each renewal (`WAIT`), and how long to wait for them. A failover then loses
   * fewer locks, but may still lose some. Default: no replicas; `timeout` is half of `commandTimeout`.
   */
  replicas?: { atLeast: number; timeout?: Duration };
  /**
   * Turns on protection against failovers and restarts that lose locks: new locks then wait until all processes have recorded theirs
   * again, and for this long if one of them does not come back. At least as long as the longest `ttl`, such as `'30s'`. Only for a
   * single server and Sentinel, and in all processes. Default: off.
   */
  grace?: Duration;
  /** How long Redis may take to answer before it counts as unavailable. Default: `'2s'`. */
  commandTimeout?: Duration;
  /** `false` for a proxy without pub/sub. Waiters then poll, up to 20 times a second. Default: `true`. */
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

/** Properties of unsupported clients, with advice. */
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
  return ` ${OTHER_CLIENTS.find(([property]) => property === '' || property in value)![1]}`;
}

const address: Check<RedisAddress> = (name, value) => {
  const { host, port } = (value ?? {}) as Partial<RedisAddress>;
  if (typeof host === 'string' && host !== '' && Number.isInteger(port)) return value as RedisAddress;
  const shown = typeof value === 'object' ? `{ host: ${show(host)}, port: ${show(port)} }` : show(value);
  throw new LockConfigError(`Expected "${name}" to be a list like [{ host: "10.0.0.1", port: 6379 }], got ${shown}.`);
};

const node: Check<string | RedisAddress> = (name, value) =>
  (typeof value === 'string' ? plainUrl : address)(name, value);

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
  name: option(nonEmptyText),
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

/** The options, with their defaults. Times in ms. */
export interface RedisSettings extends Pick<RedisBackendOptions, 'client' | 'url' | 'cluster' | 'sentinels' | 'name'> {
  readonly options: object;
  readonly replicas: Replicas | undefined;
  readonly commandTimeout: number;
  readonly grace: number | undefined;
  readonly notifications: boolean;
}

/** @throws LockConfigError */
export function resolveRedisOptions(
  target: string | RedisClient | NodeRedisClient | OrUndefined<RedisBackendOptions>,
): RedisSettings {
  if (typeof target === 'string' || target instanceof URL) return resolveRedisOptions({ url: String(target) });
  if (isClient(target)) return resolveRedisOptions({ client: target });
  if (typeof target !== 'object' || target === null || ['on', 'get', 'then'].some((method) => method in target)) {
    throw new LockConfigError(
      `Expected the argument of redisBackend() to be a URL such as "redis://localhost:6379", ${CLIENTS}, or options, ` +
        `${butGot(target)}${adviceFor(target)}`,
    );
  }
  const given = resolveOptions('redisBackend', target, OPTIONS);
  const { options, name, commandTimeout } = given;
  checkSources('redisBackend', target, ['client', 'url', 'cluster', 'sentinels']);
  if (name !== undefined && !given.sentinels) throw new LockConfigError('"name" can only be used with "sentinels".');
  for (const { db } of [takeParameters(given.url?.url ?? '').taken, (options ?? {}) as { db?: unknown }])
    if (Number.isNaN(Number.parseInt(String(db ?? 0), 10))) throw expected('db', 'the number of a database', db); // it would crash ioredis
  const { grace = given.url?.grace } = given;
  const wholeGrace = grace === undefined ? undefined : Math.ceil(grace); // Redis takes no fractions
  return {
    ...given,
    url: undefined,
    ...given.url,
    grace: wholeGrace,
    options: options ?? {},
    replicas: resolveReplicas(given.replicas, commandTimeout),
  };
}

function resolveReplicas(replicas: unknown, commandTimeout: number): Replicas | undefined {
  if (replicas === undefined) return undefined;
  const given = replicas as NonNullable<RedisBackendOptions['replicas']>;
  const { atLeast, timeout } = checkNames('"replicas"', given, { atLeast: 0, timeout: 0 });
  const ms = duration(1)('replicas.timeout', timeout ?? commandTimeout / 2);
  if (ms >= commandTimeout)
    throw expected('replicas.timeout', `shorter than "commandTimeout", which is ${commandTimeout} ms`, ms);
  return { atLeast: integer(1, 100)('replicas.atLeast', atLeast), timeout: Math.ceil(ms) };
}
