import type { Claim, Grant, Holding, LockBackend, Loss, Outcome, ReleaseAnswer } from '../core/backend';
import { checkNames } from '../core/input/checks';
import { type Clock, systemClock } from '../core/runtime/clock';
import { LockUnavailableError } from '../core/errors';
import { deriveClaim } from './derive-claim';

/** The faults to inject into one type of request. Faults can be combined. An empty object injects none. */
export interface Fault {
  /** Delays the request by this many milliseconds. */
  readonly delayRequest?: number;
  /** Delays the reply by this many milliseconds. */
  readonly delayReply?: number;
  /**
   * Drops a message. The call rejects with `LockUnavailableError`, or a renewal resolves with `undefined`
   * for each grant.
   *
   * - `'request'`: the request does not reach the store.
   * - `'reply'`: the store executes the request, but the reply is lost.
   *   A lock that was granted stays held until its TTL expires.
   */
  readonly lose?: 'request' | 'reply';
  /** Rejects the request with this error before it reaches the store. */
  readonly reject?: unknown;
}

/** The faults that `faultyBackend()` injects, by type of request. */
export interface BackendFaults {
  /** Applies to `acquire()` and `resume()`. */
  acquire?: Fault;
  /** Applies to renewals. One request can renew several grants. */
  renew?: Fault;
  /** Applies to releases. */
  release?: Fault;
  /** Applies to `inspect()`, `list()` and `free()`. */
  inspect?: Fault;
  /** Applies to `recall()`, `remember()` and `forget()`, which manage the records of `LockService.once()`. */
  remember?: Fault;
}

/**
 * Wraps a backend and injects faults. Use it to test how an application handles a store that is slow, is unreachable or
 * loses replies.
 *
 * @param faults - the faults to inject. The object is read on every request, so a test can change it at any time
 * @throws LockConfigError if `faults` has an unknown property
 *
 * @example
 * const faults: BackendFaults = {};
 * const locks = new LockService({ backend: faultyBackend(memoryBackend(), faults) });
 * faults.renew = { lose: 'reply' };
 */
export function faultyBackend(inner: LockBackend, faults: BackendFaults): LockBackend {
  checkNames('faultyBackend()', faults, { acquire: 1, renew: 1, release: 1, inspect: 1, remember: 1 });
  return new FaultyBackend(inner, faults);
}

class FaultyBackend implements LockBackend {
  readonly name: string;
  readonly clock: Clock;
  readonly attempts: number | undefined;
  readonly transactional: boolean;
  readonly inspect?: LockBackend['inspect'];
  readonly list?: LockBackend['list'];
  readonly free?: LockBackend['free'];
  readonly resume?: LockBackend['resume'];
  readonly recall?: LockBackend['recall'];
  readonly remember?: LockBackend['remember'];
  readonly forget?: LockBackend['forget'];
  readonly open?: () => Promise<void | string>;
  readonly close?: () => Promise<void>;

  constructor(
    private readonly inner: LockBackend,
    private readonly faults: BackendFaults,
  ) {
    this.name = inner.name;
    this.clock = inner.clock ?? systemClock;
    this.attempts = inner.attempts;
    this.transactional = inner.transactional === true;

    if (inner.inspect) this.inspect = (key) => this.#withFault(faults.inspect, () => inner.inspect!(key));
    if (inner.list) this.list = (prefix) => this.#list(prefix);
    if (inner.free) this.free = (key) => this.#withFault(faults.inspect, () => inner.free!(key));
    if (inner.resume) this.resume = (claim) => this.#withFault(faults.acquire, () => this.#wrap(inner.resume!(claim)));

    if (inner.recall) {
      this.recall = (key, holding) =>
        this.#withFault(faults.remember, () => inner.recall!(key, holding && unwrap(holding)));
    }
    if (inner.remember) {
      this.remember = (key, work, holding) =>
        this.#withFault(faults.remember, () => inner.remember!(key, work, unwrap(holding)));
    }
    if (inner.forget) this.forget = (key) => this.#withFault(faults.remember, () => inner.forget!(key));

    if (inner.open) this.open = () => inner.open!();
    if (inner.close) this.close = () => inner.close!();
  }

  /** The store's location, which is known once the backend is open. */
  get place(): string | undefined {
    return this.inner.place;
  }

  async acquire(claim: Claim): Promise<Grant | null> {
    claim.signal.throwIfAborted();

    const fault = this.faults.acquire;
    const contended = (): void => {
      if (!fault?.lose) claim.contended();
    };
    const acquiring = this.#withFault(fault, async () => {
      claim.signal.throwIfAborted();
      return this.#wrap(this.inner.acquire(deriveClaim(claim, { contended })));
    });
    return unlessAborted(claim.signal, acquiring);
  }

  async renew(grants: readonly Grant[]): Promise<readonly (number | null | undefined)[]> {
    const fault = this.faults.renew;
    const renewed = this.#withFault(fault, () => this.inner.renew(grants.map((grant) => (grant as FaultyGrant).inner)));
    return fault?.lose ? renewed.catch(() => grants.map(() => undefined)) : renewed;
  }

  async #wrap(acquiring: Promise<Grant | null>): Promise<Grant | null> {
    const grant = await acquiring;
    if (!grant) return grant;
    return new FaultyGrant(grant, (outcome) => this.#withFault(this.faults.release, () => grant.release(outcome)));
  }

  async *#list(prefix: string): ReturnType<NonNullable<LockBackend['list']>> {
    yield* await this.#withFault(this.faults.inspect, async () => this.inner.list!(prefix));
  }

  async #withFault<T>(fault: Fault = {}, request: () => Promise<T>): Promise<T> {
    if ('reject' in fault) throw fault.reject;

    await this.#delay(fault.delayRequest);
    if (fault.lose === 'request') throw new LockUnavailableError('the request was lost on purpose');

    const reply = await request();
    await this.#delay(fault.delayReply);
    if (fault.lose === 'reply') throw new LockUnavailableError('the reply was lost on purpose');
    return reply;
  }

  async #delay(ms: number | undefined): Promise<void> {
    if (ms !== undefined) await new Promise<void>((resolve) => this.clock.setTimeout(resolve, ms));
  }
}

class FaultyGrant implements Grant {
  readonly fence: bigint;
  readonly fences: number;
  readonly validUntil: number;
  #released: Promise<ReleaseAnswer> | undefined;

  constructor(
    readonly inner: Grant,
    private readonly onRelease: (outcome: Outcome) => Promise<ReleaseAnswer>,
  ) {
    this.fence = inner.fence;
    this.fences = inner.fences;
    this.validUntil = inner.validUntil;
  }

  whenLost(listener: (loss: Loss) => void): void {
    this.inner.whenLost?.(listener);
  }

  release(outcome: Outcome): Promise<ReleaseAnswer> {
    // Repeated calls share one release request. If that request fails, the next call sends a new one.
    this.#released ??= this.onRelease(outcome).catch((error: unknown) => {
      this.#released = undefined;
      throw error;
    });
    return this.#released;
  }
}

function unwrap(holding: Holding): Holding {
  return 'grant' in holding ? { grant: (holding.grant as FaultyGrant).inner } : holding;
}

/** Rejects as soon as the signal aborts. A grant that arrives later is released. */
function unlessAborted(signal: AbortSignal, acquiring: Promise<Grant | null>): Promise<Grant | null> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      reject(signal.reason as Error);
      acquiring.then((late) => late?.release({ error: signal.reason })).catch(() => undefined);
    };
    signal.addEventListener('abort', onAbort, { once: true });
    acquiring.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort));
  });
}
