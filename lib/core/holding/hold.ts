import { AsyncResource } from 'node:async_hooks';
import { setMaxListeners } from 'node:events';
import { Alarm } from '../runtime/alarm';
import { holderPrefixOf, type Grant, type Loss, type Outcome, type ReleaseAnswer } from '../backend';
import { type Clock, epochMicros } from '../runtime/clock';
import { sameInAllCopies } from '../runtime/copies';
import { LockConfigError, LockLostError, LockTransactionError } from '../errors';
import type { LockEvents } from './events';
import type { Indexed, IndexedSet } from '../runtime/indexed-set';
import type { Lease } from './lease';
import type { Lock } from '../lock';
import type { ResolvedOptions } from '../input/options';
import type { Detached } from '../input/ticket';

/** The same for all holds of a service. */
export interface HoldContext {
  readonly clock: Clock;
  readonly events: LockEvents;
  /** All holds that are not released yet, for the shutdown. A hold adds and removes itself. */
  readonly holds: IndexedSet<Hold>;
  /** Called when a shutdown may have less to wait for. */
  readonly onSettled: () => void;
  /** See `LockBackend.transactional`. */
  readonly isTransactional: boolean;
}

/** How a hold ended; `'unknown'` if the store did not answer. */
export type EndAnswer = ReleaseAnswer | 'unknown';

const RELEASED: Promise<EndAnswer> = Promise.resolve('released');
const LOST: Promise<EndAnswer> = Promise.resolve('lost');
const UNKNOWN: Promise<EndAnswer> = Promise.resolve('unknown');

/**
 * One caller's use of a lease of one key. It ends in one of these ways:
 *
 * - `end`: its section has ended, or its handle was released. The lease is handed off, or released in the store.
 * - `cancel`: it was never used, since another key of the same call could not be acquired.
 * - `onLoss`: the lock is lost. It is released in the store only when the section has ended.
 * - `finish`: the application has shut down.
 * - `abandon`: the application has shut down, but the section still runs. The lock is not released, and expires after its ttl.
 */
export class Hold implements Lock, Indexed {
  readonly key: string;
  readonly keys: readonly string[];
  // Private at run time too: a lock that is logged or serialised must not expose its backend.
  readonly #lease: Lease;
  readonly #options: ResolvedOptions;
  readonly #context: HoldContext;
  readonly #fence: bigint | undefined;
  /** When `maxHold` will have passed, on the clock. */
  readonly #until: number;
  #loss: Loss | undefined;
  #endedBy: 'released' | 'shutdown' | 'stopped' = 'released';
  /** The number of running sections that have acquired or joined it. */
  #sections = 0;
  #onEmpty: (() => void) | undefined;
  #end: Promise<EndAnswer> | undefined;
  /** Whether it has ended, but the lock stays held until `minHold` has passed. */
  #isLingering = false;
  #setIndex = -1;
  /** Waits for `maxHold`, then for the release of a lock whose section hangs. After the end, waits for `minHold`. */
  #alarm: Alarm | undefined;
  #controller: AbortController | undefined;
  /** Bound, so that listeners run in the async context in which `signal` was first read, not in that of a timer. */
  #abort: ((error: LockLostError) => void) | undefined;

  constructor(
    { key, options }: { readonly key: string; readonly options: ResolvedOptions },
    lease: Lease,
    context: HoldContext,
    /** When the hold began, on the clock. */
    readonly since: number,
  ) {
    this.key = key;
    this.#lease = lease;
    this.#options = options;
    this.#context = context;
    this.keys = [key];
    this.#fence = lease.fence;
    this.#until = since + options.maxHold;
    context.holds.add(this);
    lease.holder = this;
    lease.options = options;
    if (lease.loss) this.onLoss(lease.loss);
    if (options.maxHold !== Infinity) this.#after(options.maxHold, () => this.#onMaxHold());
  }

  get setIndex(): number {
    return this.#setIndex;
  }

  set setIndex(index: number) {
    this.#setIndex = index;
  }

  get fencingToken(): bigint {
    if (this.#fence !== undefined) return this.#fence;
    throw new LockConfigError('The lock has no fencing token, since its backend is optimistic.', { key: this.key });
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return new Map(this.#fence === undefined ? [] : [[this.key, this.#fence]]);
  }

  get mode(): ResolvedOptions['mode'] {
    return this.#options.mode;
  }

  /** In ms. */
  get ttl(): number {
    return this.#options.ttl;
  }

  get isTransactional(): boolean {
    return this.#context.isTransactional;
  }

  /** @throws LockLostError if it is no longer held */
  get grant(): Grant {
    this.assertHeld();
    return this.#lease.grant;
  }

  /** Whether a section that has acquired or joined it still runs. */
  get isEntered(): boolean {
    return this.#sections > 0;
  }

  trace<T>(keys: readonly string[], section: () => Promise<T>): Promise<T> {
    return this.#context.events.traceSection(keys, this.#options, section);
  }

  enter(): void {
    this.#sections++;
  }

  leave(): void {
    if (--this.#sections === 0) this.#onEmpty?.();
  }

  /** Resolves when all running sections have ended. */
  empty(): Promise<void> {
    return new Promise((resolve) => (this.#onEmpty = resolve));
  }

  /** Whether a shutdown does not have to wait for it: it only waits for `minHold`, may be released at any time, or is lost. */
  get isSettled(): boolean {
    if (this.#isLingering) return true;
    if (this.#sections > 0) return false;
    const now = this.#context.clock.now();
    return !this.#isAwaited || this.#loss !== undefined || now >= this.#until || !this.#lease.isValid(now);
  }

  /** Whether a shutdown waits for its end. */
  get #isAwaited(): boolean {
    return this.#options.onShutdown !== 'release';
  }

  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  /**
   * Why the lock was lost; `undefined` while it is held, and after an end without a loss. A late timer may not have reported
   * the loss yet. It is reported now, so that `signal` has aborted whenever `held` is false; nothing else changes.
   */
  get loss(): Loss | undefined {
    if (this.#loss || this.#end) return this.#loss;
    const now = this.#context.clock.now();
    if (now >= this.#until) this.onLoss({ reason: 'maxHold' });
    else if (!this.#lease.isValid(now)) this.onLoss(this.#lease.loss ?? this.#lease.expiry);
    return this.#loss;
  }

  /** Whether a loss is known. Changes nothing, unlike `loss`. */
  get isLost(): boolean {
    return this.#loss !== undefined;
  }

  get held(): boolean {
    return this.#end === undefined && this.loss === undefined;
  }

  get signal(): AbortSignal {
    const { loss } = this;
    if (!this.#controller) {
      this.#controller = new AbortController();
      setMaxListeners(0, this.#controller.signal);
      this.#abort = AsyncResource.bind((error: LockLostError) => this.#controller!.abort(error));
      if (loss) this.#abort(this.lostError());
    }
    return this.#controller.signal;
  }

  remainingTime(): number {
    if (!this.held) return 0;
    return Math.max(0, Math.min(this.#lease.validUntil, this.#until) - this.#context.clock.now());
  }

  assertHeld(): void {
    if (!this.held) throw this.lostError();
  }

  /** Does nothing while other sections have joined the hold: the last one ends it. */
  async release(): Promise<void> {
    if (this.#sections <= 1) await this.end({ ok: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  lostError(result?: unknown): LockLostError {
    const { reason, cause } = this.#loss ?? { reason: this.#endedBy };
    return new LockLostError(this.key, { reason, cause, result });
  }

  /** Idempotent. @throws the error of a transaction that was not committed */
  end(outcome: Outcome): Promise<EndAnswer> {
    return (this.#end ??= this.#endWith(outcome));
  }

  cancel(error: unknown): void {
    if (this.#options.detached && !(error instanceof LockLostError)) return this.handOver(); // another try may resume it
    void (this.#end ??= this.#endWith({ error }, 0)); // without `minHold`, since no section has run
  }

  /**
   * Lets the lock last without renewals, for `ms` or the rest of its `minHold`. Then `handOver` or `stay` must follow.
   *
   * @throws LockLostError, LockUnavailableError
   */
  async extend(ms: number): Promise<Detached> {
    this.assertHeld();
    const left = Math.max(0, this.#minHoldLeft);
    const ttl = Math.max(ms, left);
    const fence = await this.#lease.owner.extend(this.#lease, ttl);
    if (fence === undefined || this.#end) throw this.lostError();
    const heldUntil = left === 0 ? undefined : Math.ceil(epochMicros() / 1_000 + left);
    return { key: this.key, family: holderPrefixOf(this.#lease.claim.holder), fence, ttl, heldUntil };
  }

  /** Goes on as before `extend`. */
  stay(): void {
    if (!this.#end) this.#lease.owner.stay(this.#lease);
  }

  /** Ends as after a release, but leaves the lock in the store, to whoever resumes it. */
  handOver(): void {
    this.#end ??= RELEASED;
    this.#lease.holder = undefined;
    this.#lease.owner.leave(this.#lease);
    this.#context.events.released(this, this.#lease);
    this.#settle();
  }

  /** Called when `shutdownTimeout` has passed. If work still runs under the lock, ends it as lost, and returns `true`. */
  endSection(): boolean {
    if (!this.#isAwaited || !this.held) return false;
    this.onLoss({ reason: 'shutdown' });
    return true;
  }

  /** Aborts the signal while the lock is still held, so that its section ends. */
  callOff(reason: 'shutdown' | 'stopped'): void {
    void this.signal; // creates what `#abort` aborts
    this.#endedBy = reason;
    this.#abort?.(this.lostError());
  }

  /** Releases a handle with `onShutdown: 'release'`, and leaves the rest of a `minHold` to the store. */
  finish(): void {
    if (!this.#end && !this.#isAwaited) {
      this.#endedBy = 'shutdown';
      void this.end({ ok: true });
      this.#abort?.(this.lostError());
    }
    if (!this.#isLingering) return;
    const settle = (): void => this.#settle();
    this.#lease.owner.keep(this.#lease, this.#minHoldLeft).then(settle, settle);
  }

  abandon(): void {
    this.#settle();
  }

  get #minHoldLeft(): number {
    return this.since + this.#options.minHold - this.#context.clock.now();
  }

  #endWith(outcome: Outcome, minHold = this.#options.minHold): Promise<EndAnswer> {
    const { loss } = this;
    this.#alarm?.stop();
    if (loss) {
      // The store may still count the lock as held, so release it. The caller waits for that only after `maxHold`, when
      // this process itself has given up the lock.
      const released = this.#release({ error: this.lostError() });
      return loss.reason === 'maxHold' ? released.then(() => LOST) : LOST;
    }
    const left = minHold === 0 ? 0 : this.#minHoldLeft;
    if (left <= 0) {
      const released = this.#release(outcome);
      return this.#options.confirmRelease ? released : RELEASED;
    }
    this.#abort = undefined; // it would keep the context of the section in memory
    if (this.#options.detached) return this.#leaveMinHold(left);
    this.#after(left, () => void this.#release(outcome));
    this.#isLingering = true;
    this.#context.onSettled();
    return RELEASED;
  }

  /** For a lock that a ticket could resume as long as it has the same holder. */
  async #leaveMinHold(ms: number): Promise<EndAnswer> {
    const lease = this.#lease;
    lease.holder = undefined;
    try {
      return this.#onAnswer((await lease.owner.keep(lease, ms)) ? 'released' : 'lost');
    } catch (error) {
      this.#context.events.releaseFailed(lease, error, this);
      return this.#onAnswer('unknown');
    }
  }

  #release(outcome: Outcome): Promise<EndAnswer> {
    if (!this.#context.holds.has(this)) return this.#releaseAbandoned();
    const [lease, context] = [this.#lease, this.#context];
    lease.holder = undefined;
    if (!this.#loss && lease.owner.handOff(lease)) {
      context.events.released(this, lease);
      this.#settle();
      return RELEASED;
    }
    return lease.owner.release(lease, outcome).then(
      (answer) => this.#onAnswer(answer),
      (error: unknown) => {
        const isCommit = context.isTransactional && 'ok' in outcome;
        const isKnown = isCommit || ('error' in outcome && outcome.error === error); // from another key of the same transaction
        if (!this.#loss && !isKnown) context.events.releaseFailed(lease, error, this);
        this.#onAnswer('unknown');
        if (isCommit) throw withKey(error, this.key);
        return 'unknown';
      },
    );
  }

  /** The lock expires after its ttl. But a transaction is rolled back now, since it occupies a connection. */
  #releaseAbandoned(): Promise<EndAnswer> {
    if (this.#context.isTransactional) this.#lease.grant.release({ error: this.lostError() }).catch(() => undefined);
    return UNKNOWN;
  }

  #onAnswer(answer: EndAnswer): EndAnswer {
    if (this.#end) this.#settle(); // else `maxHold` has released the lock, but its section still runs
    if (answer === 'lost' && !this.#loss) this.onLoss({ reason: 'stolen' });
    else if (answer !== 'unknown' && !this.#loss) this.#context.events.released(this, this.#lease);
    return answer;
  }

  #onMaxHold(): void {
    this.onLoss({ reason: 'maxHold' });
    if (this.#options.detached) return; // the next try resumes it
    // If locks last as long as their session, a section that hangs would keep the lock. So release it after a ttl.
    this.#after(this.#options.ttl, () => void this.#release({ error: this.lostError() }));
  }

  onLoss(loss: Loss): void {
    if (this.#loss) return;
    this.#loss = loss;
    this.#context.events.lost(this.#lease, loss, this);
    this.#abort?.(this.lostError());
    this.#context.onSettled();
  }

  #settle(): void {
    this.#alarm?.stop();
    this.#context.holds.delete(this);
    this.#context.onSettled();
  }

  #after(ms: number, callback: () => void): void {
    (this.#alarm ??= new Alarm(this.#context.clock).unref()).set(ms, callback);
  }
}
sameInAllCopies('Hold', Hold);

/** Adds the caller's key to an error of the backend. */
function withKey(error: unknown, key: string): unknown {
  if (!(error instanceof LockTransactionError)) return error;
  const { message, outcome, cause } = error;
  return new LockTransactionError(message, { key, outcome, cause });
}
