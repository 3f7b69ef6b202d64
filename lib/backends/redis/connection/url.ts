import { type Check, nonEmptyString, option, resolveOptions, show, unwrapped } from '../../../core/input/checks';
import { duration } from '../../../core/input/duration';
import { LockConfigError } from '../../../core/errors';
import { connectionUrl, takeParameters } from '../../kit/connection-url';
import { hidingPassword } from '../../kit/url-passwords';
import { takeTls } from '../../kit/url-tls';

/** The settings parsed from a Redis URL. */
export interface RedisUrl {
  /** The URL to pass to ioredis. With Sentinel, its host is the first sentinel. */
  readonly url: string;
  readonly sentinels?: readonly { readonly host: string; readonly port: number }[];
  /** The name of the primary in the Sentinel configuration. */
  readonly name?: string;
  /** The `grace` parameter, in ms. */
  readonly grace?: number | undefined;
}

const FOR_SENTINEL = 'For Sentinel, add the name of the primary to the sentinels: "redis://s1,s2?sentinel=mymaster".';

const networkUrl = connectionUrl({
  schemes: { redis: 'redis', rediss: 'rediss', valkey: 'redis', valkeys: 'rediss' },
  what: 'a URL such as "redis://localhost:6379", or "rediss://…" for TLS',
  severalHosts: `${FOR_SENTINEL} For a Cluster, pass { cluster: [url, url] } (in the CLI, the URL of one node).`,
});

/** The schemes that other clients put before a socket path, such as `unix://` and `redis+socket://`. */
const SOCKET_SCHEME = /^(?:\w+[+-])?(?:unix|socket):\/\/(?=\/)/i;

/** Validates a single-host URL or a socket path, and converts it to the form that ioredis expects. */
export const plainUrl: Check<string> = hidingPassword((name, value) => {
  const path = typeof value === 'string' ? unwrapped(value).replace(SOCKET_SCHEME, '') : '';
  if (path.startsWith('/')) return path;

  const { url: clean, mode } = takeTls(networkUrl(name, value));
  const asksForTls = mode !== undefined && mode !== 'off';
  if (asksForTls && clean.startsWith('redis:')) {
    throw new LockConfigError(
      `The URL in "${name}" asks for TLS. Then it begins with "rediss://", not with "redis://".`,
    );
  }

  const { pathname } = new URL(clean);
  if (/^\/?\d*$/.test(pathname)) return clean;
  // ioredis would use database 0 instead.
  throw new LockConfigError(`The URL in "${name}" must end with the number of a database, got ${show(pathname)}.`);
});

/** The query parameters that nestlock reads. ioredis reads all others, such as `keyPrefix` and `sentinelPassword`. */
const PARAMETERS = { sentinel: option(nonEmptyString), grace: option(duration(1_000)) };

/**
 * Matches nestlock's query parameters. Also matches likely wrong names, such as `masterName`, so that
 * validation rejects them.
 */
const OWN_PARAMETER = /^(?:sentinel(?![A-Z])|master|grace)/;

const DEFAULT_SENTINEL_PORT = 26_379;

/** Parses a URL that may list several sentinels: `redis://s1,s2:26380/0?sentinel=mymaster&grace=30s`. */
export const redisUrl: Check<RedisUrl> = hidingPassword((name, value) => {
  if (typeof value !== 'string' && !(value instanceof URL)) return { url: plainUrl(name, value) };

  const { url, taken } = takeParameters(unwrapped(String(value)), (parameter) => OWN_PARAMETER.test(parameter));
  const { sentinel, grace } = resolveOptions(`the URL in "${name}"`, taken, PARAMETERS);
  if (sentinel === undefined) return { url: plainUrl(name, url), grace };

  const [, before = '', hosts = '', after = ''] = /^([^/?]*\/\/(?:[^/?]*@)?)([^/?]*)(.*)$/s.exec(url) ?? [];
  const urls = hosts.split(',').map((host) => plainUrl(name, before + host.trim() + after));
  const sentinels = urls.map((each) => {
    const { hostname, port } = new URL(each);
    return { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port) || DEFAULT_SENTINEL_PORT };
  });
  return { url: urls[0]!, sentinels, name: sentinel, grace };
});
