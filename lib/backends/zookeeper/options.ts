import {
  butGot,
  type Check,
  checkNames,
  expected,
  oneOf,
  option,
  plainObject,
  resolveOptions,
  show,
  warnIfWrapped,
} from '../../core/input/checks';
import { duration } from '../../core/input/duration';
import { suggestName } from '../../core/input/option-names';
import { LockConfigError } from '../../core/errors';
import type { Duration, OrUndefined } from '../../core/options';
import { takeParameters } from '../kit/connection-url';
import { mayHaveSplitPassword, MUST_BE_ENCODED, namesAfterPassword, withoutPassword } from '../kit/url-passwords';
import { type Recipe, RECIPES } from './contenders';
import { faultOf } from './paths';

/** Options for `zookeeperBackend()`. */
export interface ZooKeeperBackendOptions {
  /**
   * The connection string: a list of servers, optionally followed by an existing chroot path and by options, such as
   * `'zk1:2181,zk2:2181/app?root=/locks'`. The default port is 2181.
   */
  connect: string;
  /**
   * How long the locks of a crashed process stay held, regardless of their `ttl`. At least 100 ms.
   * The server can adjust this value: by default, it allows 2 to 20 times its `tickTime`. Default: `'10s'`.
   */
  sessionTimeout?: Duration;
  /** The path of the parent node of all locks. Default: `'/nestlock'`. */
  root?: string;
  /**
   * Credentials for the `digest` scheme, as `'user:password'`.
   * If set, only this user can list, acquire or delete locks.
   */
  auth?: string;
  /**
   * The Apache Curator recipe that the locks are compatible with: `'readWrite'` for `InterProcessReadWriteLock`, or
   * `'mutex'` for `InterProcessMutex`, which supports only exclusive locks. Default: `'readWrite'`.
   */
  curator?: 'readWrite' | 'mutex';
  /**
   * How long to wait for a response before the call rejects with `LockUnavailableError`. While ZooKeeper answers, a
   * call behind a burst can wait for twice as long, or for its `waitTimeout`. At least 10 ms. Default: `'2s'`.
   */
  commandTimeout?: Duration;
  /** Additional options for the ZooKeeper client, such as `host_order_deterministic` or `debug_level`. */
  options?: object;
}

interface Ensemble {
  readonly servers: readonly { readonly host: string; readonly port: number }[];
  /** The path that prefixes all node paths, or an empty string. */
  readonly chroot: string;
}

const ADDRESS = /^(?<host>\[[\da-f:.%]+\]|[\w.-]+)(:(?<port>\d+))?$/i;

/** Parses `host` or `host:port`. Returns `undefined` if the address is invalid. */
function parseAddress(address: string): Ensemble['servers'][number] | undefined {
  const { host, port = '2181' } = ADDRESS.exec(address.trim())?.groups ?? {};
  if (host === undefined || /^(undefined|null)$/.test(host)) return undefined;
  if (Number(port) < 1 || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[(.*)\]$/, '$1'), port: Number(port) };
}

function invalidAddresses(name: string, given: unknown): LockConfigError {
  return expected(name, 'addresses such as "zk1:2181,zk2:2181" or "zk1:2181,zk2:2181/app"', withoutPassword(given));
}

const ensemble: Check<Ensemble & { readonly connect: string }> = (name, given) => {
  const wrong = invalidAddresses(name, given);
  if (typeof given !== 'string') throw wrong;

  const connect = given.trim().replace(/^(?:zookeeper|zk):\/\//i, '');
  const slash = connect.indexOf('/');
  const chroot = slash < 0 ? '' : connect.slice(slash);
  if (chroot.includes(',')) throw new LockConfigError(`${wrong.message} Write the path once, at the end.`);

  const addresses = slash < 0 ? connect : connect.slice(0, slash);
  const servers = addresses.split(',').map((address) => {
    const server = parseAddress(address);
    if (server === undefined) throw wrong;
    return server;
  });

  const fault = chroot === '' ? undefined : faultOf(chroot);
  if (fault !== undefined) {
    throw new LockConfigError(`Expected "connect" to end with a path, got ${show(chroot)}, ${fault}.`);
  }
  return { connect, servers, chroot: chroot === '/' ? '' : chroot };
};

const root: Check<string> = (name, value) => {
  const fault = typeof value === 'string' ? faultOf(value) : 'which is not a string';
  if (fault === undefined) {
    warnIfWrapped(name, value as string);
    return value as string;
  }
  throw new LockConfigError(`Expected "${name}" to be a path such as "/nestlock", got ${show(value)}, ${fault}.`);
};

const auth: Check<string> = (name, value) => {
  if (typeof value === 'string' && /^[^:]+:./s.test(value)) return value;
  // Messages must not show passwords.
  const shown = typeof value === 'string' ? 'a string in another format' : show(value);
  throw new LockConfigError(`Expected "${name}" to be "user:password", got ${shown}.`);
};

/** The options that can also be query parameters of the connection string: `zk1,zk2?root=/shop`. */
const IN_URL = {
  sessionTimeout: option(duration(100), 10_000),
  root: option(root, '/nestlock'),
  auth: option(auth),
  curator: option(oneOf(['readWrite', 'mutex'] as const, '"readWrite" or "mutex"'), 'readWrite' as const),
  commandTimeout: option(duration(10), 2_000),
};

const OPTIONS = {
  connect: { check: ensemble, otherwise: undefined, refusesUndefined: true },
  ...IN_URL,
  options: option(plainObject("an object with the client's options"), {}),
};

/** The options with their defaults. Times in ms. */
export interface ZooKeeperSettings extends Ensemble {
  /** The connection string, for error messages. */
  readonly connect: string;
  readonly sessionTimeout: number;
  readonly root: string;
  readonly auth: string | undefined;
  readonly recipe: Recipe;
  readonly commandTimeout: number;
  readonly options: object;
}

/** @throws LockConfigError */
export function resolveZooKeeperOptions(target: string | OrUndefined<ZooKeeperBackendOptions>): ZooKeeperSettings {
  if (typeof target === 'string') return resolveZooKeeperOptions({ connect: target });
  if (typeof target !== 'object' || target === null || Array.isArray(target)) {
    throw new LockConfigError(
      'Expected the argument of zookeeperBackend() to be addresses such as "localhost:2181", ' +
        `or options, ${butGot(target)}`,
    );
  }

  const { url, taken } = splitConnectString(typeof target.connect === 'string' ? target.connect : '');
  const given = { ...taken, ...target };
  if (url !== '') given.connect = url;
  const { connect, curator, sessionTimeout, ...others } = resolveOptions('zookeeperBackend', given, OPTIONS);
  const addresses = connect ?? ensemble('connect', connect); // throws the error for a missing "connect"
  return {
    ...others,
    ...addresses,
    sessionTimeout: Math.ceil(sessionTimeout),
    recipe: RECIPES[curator],
  };
}

/** Separates the addresses from the parameters. @throws LockConfigError, which quotes no part of a password */
function splitConnectString(connect: string): ReturnType<typeof takeParameters> {
  const { url, taken } = takeParameters(connect);

  const isLikeOption = (name: string): boolean =>
    Object.hasOwn(IN_URL, name) || (taken[name] !== '' && suggestName(name, Object.keys(IN_URL)) !== undefined);
  const mayBePassword = (name: string): boolean => Object.hasOwn(taken, name) && !isLikeOption(name);
  if (namesAfterPassword(connect).some(mayBePassword)) {
    throw new LockConfigError(
      `The URL of ZooKeeper has an unknown parameter after its password. A password ${MUST_BE_ENCODED} ` +
        `Known: ${Object.keys(IN_URL).join(', ')}.`,
    );
  }

  try {
    if (url !== '') ensemble('connect', url);
    checkNames('the URL of ZooKeeper', taken, IN_URL);
    return { url, taken };
  } catch (error) {
    throw mayHaveSplitPassword(connect) ? invalidAddresses('connect', connect) : error;
  }
}
