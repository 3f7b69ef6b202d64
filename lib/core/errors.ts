import { sameInAllCopies } from './runtime/copies';

/** Identifies the kind of a `LockError`. */
export type LockErrorCode =
  | 'LOCK_TIMEOUT'
  | 'LOCK_UNAVAILABLE'
  | 'LOCK_LOST'
  | 'LOCK_CONFLICT'
  | 'LOCK_TRANSACTION'
  | 'LOCK_REENTRY'
  | 'LOCK_KEY'
  | 'LOCK_CONFIG'
  | 'LOCK_NOT_READY';

/**
 * Why a lock is no longer held:
 *
 * - `'expired'`: its ttl passed before a renewal was acknowledged.
 * - `'stolen'`: the store has granted it to another holder, or has no record of it.
 * - `'session'`: the session or connection with the store ended.
 * - `'maxHold'`: `maxHold` passed.
 * - `'shutdown'`: the application shut down before the lock was released.
 * - `'stopped'`: `stop()` has ended the leadership.
 * - `'released'`: it was released before this use.
 */
export type LockLostReason = 'expired' | 'stolen' | 'session' | 'maxHold' | 'shutdown' | 'stopped' | 'released';

/** The optional properties of an error. */
interface ErrorDetails {
  /** The key as the caller gave it. */
  readonly key?: string | undefined;
  /** The error that caused this one. */
  readonly cause?: unknown;
}

/**
 * Base class of all errors that nestlock throws. The message never contains the key, since some frameworks send it to clients. Logs
 * show the key as a property.
 */
export abstract class LockError extends Error {
  /** Identifies the kind of error. */
  abstract readonly code: LockErrorCode;
  /** The key, as the caller gave it. Absent if the error does not concern a single key. */
  declare readonly key?: string;

  constructor(message: string, { key, cause }: ErrorDetails = {}) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name; // in JSON and in copies, too
    if (key !== undefined) this.key = key;
  }
}

/** An error with an HTTP status, in the fields that Nest's default exception handler reads. */
abstract class LockHttpError extends LockError {
  /** The HTTP status of the response. */
  readonly status: number;
  /** The same as `status`, for frameworks that read this name. */
  readonly statusCode: number;
  /** `false`: the message is for logs, not for clients. */
  readonly expose = false;

  constructor(message: string, details: ErrorDetails & { status: number }) {
    super(message, details);
    this.status = this.statusCode = details.status;
  }
}

/** The lock was still held by another caller when `waitTimeout` passed. HTTP status 423, or the configured `busyStatus`. */
export class LockTimeoutError extends LockHttpError {
  readonly code = 'LOCK_TIMEOUT';
  /** How long the caller waited, in ms. */
  readonly waited: number;
  /**
   * The `label` of who holds the lock: by default the host, the process and the method. For logs. Absent if the store does not know
   * it, or does not say so at once.
   */
  declare readonly holder?: string;

  /** @param isInside - whether the call was made in the section that holds the lock */
  constructor(
    key: string,
    {
      waited,
      status = 423,
      isInside,
      holder,
    }: { waited: number; status?: number; isInside?: boolean; holder?: string },
  ) {
    const why = waited < 1 ? 'the call did not wait' : `the call timed out after ${Math.round(waited)} ms`;
    const message = isInside
      ? `The lock is held by the section that made this call: ${why}. If the section awaits the call, pass ` +
        '{ reentrant: true } to join its lock. Otherwise raise "waitTimeout".'
      : `The lock is held by another caller: ${why}. Try again later, or raise "waitTimeout".`;
    super(message, { key, status });
    this.waited = waited;
    if (holder !== undefined) this.holder = holder;
  }
}

/** The store is down, too slow, or refuses requests, so it is unknown whether the lock is held. HTTP status 503. */
export class LockUnavailableError extends LockHttpError {
  readonly code = 'LOCK_UNAVAILABLE';

  constructor(message: string, { key, cause }: ErrorDetails = {}) {
    super(message, { key, cause, status: 503 });
  }
}

/** The lock was lost while it was held: the section may have overlapped with that of the next holder. */
export class LockLostError extends LockError {
  readonly code = 'LOCK_LOST';
  /** Why the lock was lost. */
  readonly reason: LockLostReason;
  /** What the section returned, if it completed before the loss was detected. */
  declare readonly result?: unknown;

  constructor(key: string, { reason, cause, result }: { reason: LockLostReason; cause?: unknown; result?: unknown }) {
    super(`The lock is no longer held: ${LOST_BECAUSE[reason]}.`, { key, cause });
    this.reason = reason;
    if (result !== undefined) this.result = result;
  }

  /** Makes `JSON.stringify` work whatever the section returned: a BigInt becomes a string, and a cycle is left out. */
  toJSON(): object {
    return { ...this, result: jsonOf(this.result) };
  }
}

/** A copy that JSON can hold; `undefined` if there is none. */
function jsonOf(value: unknown): unknown {
  const replacer = (_: string, each: unknown): unknown => (typeof each === 'bigint' ? each.toString() : each);
  try {
    return JSON.parse(JSON.stringify(value, replacer));
  } catch {
    return undefined;
  }
}

const LOST_BECAUSE: Record<LockLostReason, string> = {
  expired:
    'its ttl passed before a renewal was acknowledged. Another caller may hold it now: check what you have written',
  stolen: 'the store has granted it to another caller, or has no record of it. Check what you have written',
  session: 'the session with the store ended. Another caller may hold it now: check what you have written',
  maxHold: '"maxHold" has passed. Make the section shorter, or raise "maxHold"',
  shutdown: 'the application shut down before it was released',
  stopped: 'stop() has ended the leadership',
  released: 'it was already released. Await all work under a lock before you release it',
};

/** With an optimistic backend: another writer changed the key during every attempt. HTTP status 409. */
export class LockConflictError extends LockHttpError {
  readonly code = 'LOCK_CONFLICT';
  /** How many times the section ran. */
  readonly attempts: number;

  constructor(key: string, { attempts, cause, message }: { attempts: number; cause?: unknown; message?: string }) {
    const when = attempts === 1 ? 'the only attempt' : `each of ${attempts} attempts`;
    super(message ?? `Another writer changed the same data during ${when}. Try again later.`, {
      key,
      cause,
      status: 409,
    });
    this.attempts = attempts;
  }
}

/**
 * The transaction of the section was rolled back, or it is unknown whether it was committed. If the database refuses the commit
 * because of the data, such as a deferred constraint, the call rejects with the database's error instead.
 */
export class LockTransactionError extends LockError {
  readonly code = 'LOCK_TRANSACTION';
  /**
   * `'rolledBack'`: nothing was written. `'unknown'`: all writes of the transaction may have been committed, or some of
   * them if the section itself ended the transaction.
   */
  readonly outcome: 'rolledBack' | 'unknown';

  constructor(message: string, { outcome, ...details }: ErrorDetails & { outcome: 'rolledBack' | 'unknown' }) {
    super(message, details);
    this.outcome = outcome;
  }
}

/**
 * A section would wait for itself: it awaits a call that acquires its key again without `reentrant`, or its shared lock
 * exclusively.
 */
export class LockReentryError extends LockError {
  readonly code = 'LOCK_REENTRY';

  constructor(key: string, why: 'again' | 'handle' | 'upgrade') {
    super(`The lock ${REENTRY[why]}`, { key });
  }
}

const REENTRY = {
  again:
    'is held by the section that awaits this call, which would be a deadlock. Pass { reentrant: true } to join its lock.',
  handle:
    'is held by the section that awaits this call, which would be a deadlock. Use run() with { reentrant: true } to join ' +
    'its lock.',
  upgrade:
    'is held shared by the section that awaits this call, and cannot become exclusive. Acquire it exclusively from the start.',
};

/** The lock key is invalid. */
export class LockKeyError extends LockError {
  readonly code = 'LOCK_KEY';
}

/** An option is invalid, or the backend does not support the call. */
export class LockConfigError extends LockError {
  readonly code = 'LOCK_CONFIG';
}

/** No lock was acquired, because the `LockService` is missing, not built yet, or shutting down. */
export class LockNotReadyError extends LockError {
  readonly code: LockErrorCode = 'LOCK_NOT_READY';
}

/** No lock was acquired, because the application is shutting down. HTTP status 503: a client can retry. */
export class LockShutdownError extends LockNotReadyError {
  /** The HTTP status of the response. */
  readonly status = 503;
  /** The same as `status`, for frameworks that read this name. */
  readonly statusCode = 503;
  /** `false`: the message is for logs, not for clients. */
  readonly expose = false;

  constructor(key?: string) {
    super('The lock was not acquired: the application is shutting down.', { key });
    this.name = 'LockNotReadyError';
  }
}

const CLASSES = {
  LockError,
  LockTimeoutError,
  LockUnavailableError,
  LockLostError,
  LockConflictError,
  LockTransactionError,
  LockReentryError,
  LockKeyError,
  LockConfigError,
  LockNotReadyError,
};
for (const [name, type] of Object.entries(CLASSES)) {
  // Minifiers rename classes. The prototype's name is the one in the first line of `stack`, which is older than the instance's.
  Object.defineProperty(type, 'name', { value: name, configurable: true });
  Object.defineProperty(type.prototype, 'name', { value: name, writable: true, configurable: true });
  sameInAllCopies(name, type);
}
sameInAllCopies('LockShutdownError', LockShutdownError);
