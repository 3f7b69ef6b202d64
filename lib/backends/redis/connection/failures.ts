import { isFake } from '../../../core/runtime/clock';
import { LockUnavailableError } from '../../../core/errors';
import { type Advice, worded } from '../../kit/advice';
import { adviceForTls, capitalized, messageOf, tooSlow, unavailable as describe } from '../../kit/unavailable';
import { type RedisClient, statusOf } from './client';
import { addressOf } from './location';

/** Of Redis, of its scripts, and of Envoy. */
const UNKNOWN_COMMAND = /(unknown|unsupported) (redis )?command/i;

/** What to do after an error: fail the boot, since it lasts until the options are changed; fail at once; or try again. */
type Reaction = 'refuse' | 'fail' | 'retry';

/**
 * The answers that nestlock recognises, with advice. The first match counts. From `src/server.c`, `src/script.c` and `src/cluster.c` of
 * Redis 6.2 to 8, and from ioredis and node-redis. Redis 6.2 and KeyDB put `@user_script: 22: -` before the error of a command in a
 * script, so a pattern must not begin with `^` if the script can cause the error.
 */
const ANSWERS: readonly (readonly [text: RegExp, reaction: Reaction, advice: Advice])[] = [
  [/\bWRONGTYPE/, 'fail', 'a key of this lock contains other data: delete it, or choose another "prefix"'],
  [/\bREADONLY/, 'retry', 'this is a replica: connect to the primary, or through Sentinel'],
  [
    /Cluster redirections|\b(ASK|TRYAGAIN)\b/,
    'retry',
    'the Cluster is moving this lock to another node: try again later',
  ],
  [
    /^MOVED/,
    'fail',
    {
      inCode: 'this is a node of a Cluster: connect with { cluster: [...] }, or pass a Cluster client',
      inCommand: 'this is a node of a Cluster now: run the command again',
    },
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
    'allow this user to run EVALSHA, EVAL and the commands in the script, and to access the keys (ACL SETUSER)',
  ],
  [/\bMISCONF/, 'retry', 'Redis cannot write to its disk: check its log'],
  [/\bOOM/, 'retry', 'Redis is out of memory: raise "maxmemory"'],
  [
    /unknown command '?sentinel/i,
    'refuse',
    {
      inCode: '"sentinels" must be the addresses of sentinels, not of Redis servers',
      inCommand: 'with "sentinel=", the URL must have the addresses of sentinels, not of Redis servers',
    },
  ],
  [
    /No such master/i,
    'refuse',
    {
      inCode: 'set "name" to the name of the primary in your sentinels',
      inCommand: 'write the name of the primary in your sentinels behind "sentinel=" in the URL',
    },
  ],
  [/cluster support disabled/i, 'refuse', 'for a single server, use redisBackend({ url }) instead of { cluster }'],
  [/DB index/i, 'refuse', 'choose a database that exists'],
  [/\bECONNRESET/, 'retry', 'if the server requires TLS, connect with "rediss://"'],
  [/\bNOREPLICAS/, 'retry', 'too few replicas are connected: add some, or lower "min-replicas-to-write"'],
  [/max number of clients/i, 'retry', 'Redis accepts no further connection: raise "maxclients"'],
  [UNKNOWN_COMMAND, 'fail', 'nestlock needs Redis 6.2 or newer, with Lua scripts'],
];

const FAKE_TIMERS =
  'A test has faked process.nextTick or setImmediate, which Redis clients need: call ' +
  'jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate"] })';

function answerOf(error: unknown): (typeof ANSWERS)[number] | undefined {
  const message = messageOf(error);
  return ANSWERS.find(([text]) => text.test(message));
}

/** Whether a retry would fail as well. */
export function isPermanent(error: unknown): boolean {
  return (answerOf(error)?.[1] ?? 'retry') !== 'retry';
}

/** Whether a server answers like that for a while, to any command that writes. */
export function isTemporary(error: unknown): boolean {
  return answerOf(error)?.[1] === 'retry' || /\b(LOADING|BUSY|MASTERDOWN)\b/.test(messageOf(error));
}

/** Whether the primary has become a replica. A new connection may lead to the new primary. */
export function isReadOnly(error: unknown): boolean {
  return /\bREADONLY/.test(messageOf(error));
}

/** Whether the primary has lost its replicas. They may follow another one by now. */
export function isDeserted(error: unknown): boolean {
  return /\bNOREPLICAS/.test(messageOf(error));
}

/** Whether the server has refused a command because its keys are in several slots. */
export function isCrossSlot(error: unknown): boolean {
  return /\bCROSSSLOT/.test(messageOf(error));
}

/** Whether ioredis has given up the request since its connection was lost. The error of the connection says more. */
export function isAbandoned(error: unknown): boolean {
  return (error as Error | undefined)?.name === 'MaxRetriesPerRequestError';
}

/** Whether the server or a proxy does not have the command, as with a renamed INFO. */
export function isUnknownCommand(error: unknown): boolean {
  return UNKNOWN_COMMAND.test(messageOf(error));
}

/** Advice for a person, if the error is known. */
export function adviceFor(error: unknown): string | undefined {
  const advice = answerOf(error)?.[2];
  return advice === undefined ? adviceForTls(error) : capitalized(worded(advice));
}

/** What to change in the options; `undefined` for errors that may be temporary. */
export function refusalOf(error: unknown): string | undefined {
  const [, reaction, advice] = answerOf(error) ?? [];
  return advice !== undefined && reaction === 'refuse' ? worded(advice) : undefined;
}

/** What a server did that has not answered for `ms`. One without TLS never answers a client that begins with it. */
export function silenceOf(client: RedisClient, ms: number): string {
  const { tls, socket } = (client.options ?? {}) as {
    readonly tls?: unknown;
    readonly socket?: { readonly tls?: unknown };
  };
  const isStarting = Boolean(tls ?? socket?.tls) && statusOf(client) !== 'ready';
  return isStarting
    ? `did not complete the TLS handshake within ${ms} ms. If the server has no TLS, write "redis://" instead of "rediss://"`
    : `did not answer ${tooSlow(ms, addressOf(client))}`;
}

export function backendClosed(): LockUnavailableError {
  return new LockUnavailableError('The backend was closed before Redis answered.');
}

/** Removes the arguments of the command from an error of ioredis if they contain the password: errors are logged. */
export function withoutPassword<T>(error: T): T {
  const { command, lastNodeError } = (error ?? {}) as Failed;
  if (lastNodeError) withoutPassword(lastNodeError); // of a Cluster
  if (/^(auth|hello)$/i.test(command?.name ?? '')) delete command!.args;
  return error;
}

interface Failed {
  readonly command?: { readonly name?: string; args?: unknown };
  readonly lastNodeError?: unknown;
}

/** Like `unavailable` of the kit, with advice for errors of Redis. */
export function unavailable(what: string, cause?: unknown): LockUnavailableError {
  const hasFakes = isFake(process.nextTick) || isFake(setImmediate);
  return describe(what, withoutPassword(cause), adviceFor(cause) ?? (hasFakes ? FAKE_TIMERS : undefined));
}
