import { isFake } from '../../../core/runtime/clock';
import { LockUnavailableError } from '../../../core/errors';
import { manualPage } from '../../../core/runtime/manual';
import { adviceForTls, capitalized, messageOf, timeoutDetails, unavailable as describe } from '../../kit/unavailable';
import { type RedisClient, statusOf } from './client';
import { addressOf } from './location';

/** Matches the "unknown command" errors of Redis, of a Redis script and of the Envoy proxy. */
const UNKNOWN_COMMAND = /(unknown|unsupported) (redis )?command/i;

/** Matches the words with which providers refuse a command, as in "command 'WAIT' is not allowed". */
const DISABLED =
  /not (allowed|available|implemented|permitted|support)|blocked|denied|disabled|forbidden|restricted|unsupported/i;

/** Matches an error that is about the command itself: it names WAIT, or is as short as "ERR command not allowed". */
const ABOUT_COMMAND = /\bWAIT\b|['"`]wait['"`]|^ERR (\w+ command|command (is )?(not )?\w+)\.?$/;

/**
 * How to react to an error. `refuse`: fail at boot, since the options must change. `fail`: fail the operation.
 * `retry`: retry it.
 */
type Reaction = 'refuse' | 'fail' | 'retry';

type KnownError = readonly [text: RegExp, reaction: Reaction, advice: string];

/**
 * The errors that nestlock recognises, with advice. The first match wins. The messages come from `src/server.c`,
 * `src/script.c` and `src/cluster.c` of Redis, and from ioredis and node-redis. Some servers, such as KeyDB, put
 * `@user_script: 22: -` before the error of a command in a script, so a pattern must not begin with `^` if the script
 * can cause the error.
 */
const KNOWN_ERRORS: readonly KnownError[] = [
  [
    /\bWRONGTYPE/,
    'fail',
    'another program stores its data under a key of this lock: stop all instances, and give them another "prefix". ' +
      'The records of "once" do not move',
  ],
  [/\bREADONLY/, 'retry', 'this is a replica: connect to the primary, or through Sentinel'],
  [
    /Cluster redirections|\b(ASK|TRYAGAIN)\b/,
    'retry',
    'the Cluster is moving this lock to another node: try again later',
  ],
  [
    /^MOVED/,
    'fail',
    'this is a node of a Cluster: connect with { cluster: [...] }, or pass a Cluster client ' +
      '(in the CLI, run the command again)',
  ],
  [
    /\bCROSSSLOT/,
    'fail',
    'the keys of one lock must share a slot: remove "{}" from "keyPrefix", or use the standard hashing policy',
  ],
  [/\bCLUSTERDOWN/, 'retry', 'the Cluster has lost some of its nodes: check them'],
  [
    /\b(NOAUTH|WRONGPASS)|invalid (username-)?password|without any password configured|ERR AUTH/i,
    'refuse',
    'check the user and password',
  ],
  [
    /\bNOPERM|user executing the script can't|ACL failure in script/i,
    'fail',
    'allow this user to run EVALSHA, EVAL and the commands in the script, and to access the keys: ' +
      `see ${manualPage('backends/redis.md#acl-permissions')}`,
  ],
  [/\bMISCONF/, 'retry', 'Redis cannot write to its disk: check its log'],
  [/\bOOM/, 'retry', 'Redis is out of memory: raise "maxmemory"'],
  [
    /unknown command '?sentinel/i,
    'refuse',
    '"sentinels", or a URL with "sentinel=", must have the addresses of sentinels, not of Redis servers',
  ],
  [/No such master/i, 'refuse', 'set "name", or "sentinel=" in the URL, to the name of the primary in your sentinels'],
  [/cluster support disabled/i, 'refuse', 'for a single server, use redisBackend({ url }) instead of { cluster }'],
  [/DB index/i, 'refuse', 'choose a database that exists'],
  [/\bECONNRESET/, 'retry', 'if the server requires TLS, connect with "rediss://"'],
  [
    /\bNOREPLICAS/,
    'retry',
    'too few replicas are connected for "min-replicas-to-write", and a replica may have replaced this primary: ' +
      'restore the replicas, or connect to the new primary',
  ],
  [/max number of clients/i, 'retry', 'Redis accepts no further connection: raise "maxclients"'],
  [UNKNOWN_COMMAND, 'fail', 'nestlock supports Redis 7 or newer, with Lua scripts'],
];

/** Applies to an error of SELECT, for which each provider has its own words. */
const REFUSED_DATABASE: KnownError = [/(?:)/, 'refuse', 'allow this user to run SELECT, or use database 0'];

/** Matches the temporary errors that need no advice. */
const TEMPORARY = /\b(LOADING|BUSY|MASTERDOWN)\b/;

const FAKE_TIMERS =
  'A test has faked process.nextTick or setImmediate, which Redis clients need: call ' +
  'jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate"] })';

function knownErrorOf(error: unknown): KnownError | undefined {
  const message = messageOf(error);
  const known = KNOWN_ERRORS.find(([text]) => text.test(message));
  const isUnexplained = known === undefined ? !TEMPORARY.test(message) : known[1] === 'fail';
  return isUnexplained && isFailedSelect(error) ? REFUSED_DATABASE : known;
}

/** Checks whether the server has answered SELECT with an error. */
export function isFailedSelect(error: unknown): boolean {
  return (error as Failed | undefined)?.command?.name === 'select';
}

/** Checks whether an error is known to be permanent, so that a retry would fail too. */
export function isPermanent(error: unknown): boolean {
  const reaction = knownErrorOf(error)?.[1];
  return reaction !== undefined && reaction !== 'retry';
}

/**
 * Checks for a permanent error, an error that the server attributes to a script, or a command that a
 * provider has disabled.
 */
export function isRefusal(error: unknown): boolean {
  const message = messageOf(error);
  const isScriptError = /user_script|Error (running|compiling) script/.test(message);
  const isDisabledCommand = DISABLED.test(message) && ABOUT_COMMAND.test(message);
  return isPermanent(error) || isScriptError || isDisabledCommand;
}

/** Checks whether an error is known to be temporary, such as LOADING or OOM. */
export function isTemporary(error: unknown): boolean {
  const reaction = knownErrorOf(error)?.[1];
  return reaction === 'retry' || TEMPORARY.test(messageOf(error));
}

/** Checks whether the primary has become a replica. Reconnecting may reach the new primary. */
export function isReadOnly(error: unknown): boolean {
  return /\bREADONLY/.test(messageOf(error));
}

/** Checks whether the primary has lost its replicas. They may be following a new primary by now. */
export function lacksReplicas(error: unknown): boolean {
  return /\bNOREPLICAS/.test(messageOf(error));
}

/** Checks whether the server has rejected a command because its keys are in several slots. */
export function isCrossSlot(error: unknown): boolean {
  return /\bCROSSSLOT/.test(messageOf(error));
}

/** Checks whether a Cluster node has rejected a command because another node owns its slot. */
export function isMoved(error: unknown): boolean {
  return /^MOVED/.test(messageOf(error));
}

/**
 * Checks whether ioredis gave up on a request because the connection was lost.
 * The connection's own error is more informative.
 */
export function isAbandoned(error: unknown): boolean {
  return (error as Error | undefined)?.name === 'MaxRetriesPerRequestError';
}

/** Checks whether the server or proxy lacks a command, for example because INFO was renamed. */
export function isUnknownCommand(error: unknown): boolean {
  return UNKNOWN_COMMAND.test(messageOf(error));
}

/** Returns advice for the user, if the error is known. */
export function adviceFor(error: unknown): string | undefined {
  const advice = knownErrorOf(error)?.[2];
  return advice === undefined ? adviceForTls(error) : capitalized(advice);
}

/** Returns advice for an error that only a change of the options can fix, and `undefined` for any other error. */
export function configAdviceFor(error: unknown): string | undefined {
  const [, reaction, advice] = knownErrorOf(error) ?? [];
  return reaction === 'refuse' ? advice : undefined;
}

/**
 * Whether the error is a timeout of the driver or the socket.
 * Such an error gives no advice, so callers use `describeTimeout`.
 */
export function isDriverTimeout(error: unknown): boolean {
  return /\bETIMEDOUT/.test(messageOf(error));
}

/**
 * Describes a timeout of `ms` for an error message.
 * Hints at TLS, since a server without TLS never replies to a TLS handshake.
 */
export function describeTimeout(client: RedisClient, ms: number): string {
  const { tls, socket } = (client.options ?? {}) as {
    readonly tls?: unknown;
    readonly socket?: { readonly tls?: unknown };
  };
  const isStarting = Boolean(tls ?? socket?.tls) && statusOf(client) !== 'ready';
  return isStarting
    ? `did not complete the TLS handshake within ${ms} ms. ` +
        'If the server has no TLS, write "redis://" instead of "rediss://"'
    : `did not answer ${timeoutDetails(ms, addressOf(client))}`;
}

export function backendClosed(): LockUnavailableError {
  return new LockUnavailableError('The backend was closed before Redis answered.');
}

/**
 * Removes the arguments of AUTH and HELLO from an ioredis error, because they contain the password and
 * errors are logged.
 */
export function withoutPassword<T>(error: T): T {
  const { command, lastNodeError } = (error ?? {}) as Failed;
  if (lastNodeError) withoutPassword(lastNodeError); // a Cluster error wraps a node's error
  if (/^(auth|hello)$/i.test(command?.name ?? '')) delete command!.args;
  return error;
}

interface Failed {
  readonly command?: { readonly name?: string; args?: unknown };
  readonly lastNodeError?: unknown;
}

/** Creates a `LockUnavailableError`, with advice for known Redis errors. */
export function unavailable(what: string, cause?: unknown): LockUnavailableError {
  const hasFakes = isFake(process.nextTick) || isFake(setImmediate);
  return describe(what, withoutPassword(cause), adviceFor(cause) ?? (hasFakes ? FAKE_TIMERS : undefined));
}
