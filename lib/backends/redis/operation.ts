import { randomInt } from 'node:crypto';
import { systemClock } from '../../core/runtime/clock';
import type { Timeout } from '../kit/timeouts';
import { isAbandoned, isDriverTimeout, isPermanent, isTemporary, unavailable } from './connection/failures';
import type { FailoverGate } from './failover-gate';
import { type OperationArgs, type OperationKind, OPERATIONS } from './operations';

/** While an operation has no reply, the connection is probed every `commandTimeout / PARTS` ms. */
export const PARTS = 4;

/** How long one restart after another may delay an operation before its timeout applies, in ms. */
const MAX_DELAY = 10_000;

/** The part of the `Batcher` that an operation needs. */
export interface OperationOwner {
  readonly settings: { readonly commandTimeout: number };
  readonly gate: FailoverGate;
  readonly connectionErrors: { readonly last: unknown };
  readonly timeoutReason: string;
  enqueue(operation: Operation): void;
  onDelay(operation: Operation): void;
  end(operation: Operation): void;
}

/**
 * Receives an operation's outcome exactly once, unless the operation is cancelled.
 * Callbacks are measurably faster than promises.
 */
export interface OperationCallbacks {
  /** Whether the operation is a lock request for a lock that is already held. Default: `false`. */
  readonly continuesLock?: boolean;
  onReply(operation: Operation): void;
  /** Called with a LockUnavailableError, within `commandTimeout` plus any delay after a restart. */
  onError(error: Error): void;
}

/**
 * One operation of the Lua script on one lock.
 * Operations are idempotent, so they are retried until `commandTimeout` has elapsed.
 */
export class Operation implements Timeout {
  readonly kind: OperationKind;
  readonly isRelease: boolean;
  /**
   * The last Redis command that carried this operation.
   * Until the first send, a retried lock request keeps its previous command here.
   */
  request: Promise<unknown> | undefined;
  /** The local time just before `request` was sent. */
  sentAt = 0;
  /** The script's reply, once it has arrived. */
  value: unknown;
  /** Whether the server may have run the operation twice, because it was resent after a failure. */
  mayBeRepeated = false;
  /** Set if too few replicas confirmed the request. An acquisition or renewal then fails with this error. */
  unconfirmed: Error | undefined;
  /** Whether the operation has succeeded, failed or been cancelled. */
  isDone = false;
  /**
   * Whether the operation is held back because the client is disconnected, the server is being checked, or
   * the `FailoverGate` blocks it.
   */
  isWaiting = false;
  // The fields that `Timeouts` manages: see the `Timeout` interface.
  setIndex = -1;
  ms = 0;
  due = 0;
  #partsOver = 0;
  #firstDelayedAt: number | undefined;
  #retries = 0;
  #lastError: unknown;

  constructor(
    private readonly batcher: OperationOwner,
    readonly keys: readonly string[],
    readonly args: OperationArgs,
    private readonly callbacks: OperationCallbacks,
  ) {
    this.kind = OPERATIONS[args[0]];
    this.isRelease = args[0] === 'release';
  }

  get continuesLock(): boolean {
    return this.callbacks.continuesLock === true;
  }

  /** Whether the operation is held back on purpose, which says nothing about the connection. */
  get isDelayed(): boolean {
    return this.isWaiting && this.batcher.gate.isDelaying;
  }

  fail(error: Error): void {
    if (this.isDone) return;
    this.batcher.end(this);
    this.callbacks.onError(error);
  }

  onTimeout(): void {
    // The server has answered before a delay, so a later outage gets the full timeout again.
    this.#partsOver = this.#isTimeoutSuspended() ? 0 : this.#partsOver + 1;
    if (this.#partsOver < PARTS) {
      this.batcher.onDelay(this);
      return;
    }

    const { settings, connectionErrors, gate } = this.batcher;
    const error = this.#lastError ?? connectionErrors.last ?? gate.error;
    const cause = isDriverTimeout(error) ? undefined : error;
    const failure = this.#lastError ? 'could not be used' : 'did not answer';
    const why = cause ? `${failure} within ${settings.commandTimeout} ms` : this.batcher.timeoutReason;
    this.fail(unavailable(`Redis ${why}`, cause));
  }

  #isTimeoutSuspended(): boolean {
    if (!this.isDelayed) return false;
    const now = systemClock.now();
    this.#firstDelayedAt ??= now;
    return now < this.#firstDelayedAt + MAX_DELAY;
  }

  onReply(value: unknown, wasResent: boolean): void {
    if (Error.isError(value)) {
      this.onError(value);
      return;
    }
    if (this.isDone) return;
    if (this.unconfirmed && this.kind.replicated && Number(value) > 0) {
      this.fail(this.unconfirmed);
      return;
    }

    this.value = value;
    this.mayBeRepeated = wasResent || this.#retries > 0;
    this.batcher.end(this);
    this.callbacks.onReply(this);
  }

  onError(error: unknown): void {
    if (isPermanent(error)) {
      this.fail(unavailable('Redis cannot be used', error));
      return;
    }
    if (!isAbandoned(error)) {
      this.#lastError = error;
      if (!isTemporary(error)) this.batcher.gate.onUnknownError();
    }

    const retry = (): void => {
      if (!this.isDone) this.batcher.enqueue(this);
    };
    const delay = 20 * 2 ** Math.min(this.#retries, 4); // in ms
    this.#retries++;
    systemClock.setTimeout(retry, delay + randomInt(delay)).unref?.();
  }
}
