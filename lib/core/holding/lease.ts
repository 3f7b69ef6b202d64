import type { Grant, Loss, Outcome, ReleaseAnswer } from '../backend';
import type { OwnClaim } from '../claim';
import type { Clock } from '../runtime/clock';
import type { Indexed } from '../runtime/indexed-set';
import type { ResolvedOptions } from '../input/options';

/** The longest time for which one grant is handed off within a process, in ms. Then other processes come first. */
const HANDOFF_MS = 1_000;

/** The queue of the lease's key. */
export interface LeaseOwner {
  /** Passes the lease of a section that has ended to the next caller. Returns whether that was possible. */
  handOff(lease: Lease): boolean;
  release(lease: Lease, outcome: Outcome): Promise<ReleaseAnswer>;
  /** Keeps the lock for another `ms` in the store, without its holder. Then nothing can resume it. */
  keep(lease: Lease, ms: number): Promise<unknown>;
  /**
   * Lets the lock last for another `ms` in the store, and does not renew it until `stay` is called. Resolves with its last token;
   * `undefined` if it was lost. @throws LockUnavailableError if that is unknown
   */
  extend(lease: Lease, ms: number): Promise<bigint | undefined>;
  /** Goes on renewing the lease. */
  stay(lease: Lease): void;
  /** Leaves the lock in the store. */
  leave(lease: Lease): void;
  /** Called once, before the holder is notified. */
  onLoss(lease: Lease): void;
}

/** A grant from its arrival until it is released or lost. Several callers may hold it one after the other, each with its own `Hold`. */
export class Lease implements Indexed {
  // What renewal needs: only the `LeaseKeeper` changes it.
  validUntil: number;
  /** When it is due for renewal, on the clock. */
  dueAt = 0;
  /** Whether a renewal was sent and is not answered yet. */
  isInFlight = false;
  /** The last renewal, which may be in flight. Never rejects. */
  renewal: Promise<void> | undefined;
  /** The error of the last renewal, if it failed. */
  renewalError: unknown;
  setIndex = -1;

  /** Set once: a lost lease stays lost. */
  loss: Loss | undefined;
  /** The number of callers that have held it before the current one. */
  handoffs = 0;
  /** When the grant arrived, on the clock. */
  readonly receivedAt: number;
  /** Until when it may be handed off, on the clock. */
  readonly handoffUntil: number;
  /** Whether it is being left in the store, to whoever resumes it. */
  isLeaving = false;
  /** The current hold, which is notified of a loss. */
  holder: { readonly isLost: boolean; onLoss(loss: Loss): void } | undefined;

  /** Those of the current holder or, before there is one, of the caller that it was granted to. */
  options: ResolvedOptions;

  readonly #clock: Clock;
  #hasEnded = false;

  constructor(
    readonly claim: OwnClaim,
    readonly grant: Grant,
    readonly owner: LeaseOwner,
    clock: Clock,
    /** For how much longer the store keeps the lock than this lease counts, in ms: until another try resumes it. */
    readonly surplus = 0,
  ) {
    this.options = claim.options;
    this.validUntil = grant.validUntil - surplus;
    this.receivedAt = clock.now();
    this.handoffUntil = this.receivedAt + Math.min(HANDOFF_MS, claim.ttl / 10);
    this.#clock = clock;
    let isConstructed = false;
    grant.whenLost?.((loss) => {
      if (!isConstructed) this.loss = loss;
      else if (!this.#hasEnded && this.expire()) this.lose(loss);
    });
    isConstructed = true;
  }

  get storeKey(): string {
    return this.claim.key;
  }

  /** Whether its holder has lost it before the store has: `maxHold` has passed, or the application has shut down. */
  get isGivenUp(): boolean {
    return this.holder?.isLost === true;
  }

  /** The fencing token of the current holder, if the store has tokens. */
  get fence(): bigint | undefined {
    if (this.grant.fences === 0) return undefined;
    return this.handoffs === 0 ? this.grant.fence : this.grant.fence + BigInt(this.handoffs);
  }

  /** Compares the clock with the deadline, so the answer is exact even if timers are late. */
  isValid(now = this.#clock.now()): boolean {
    return !this.loss && now < this.validUntil;
  }

  /** The loss of a lease whose deadline has passed. */
  get expiry(): Loss {
    return { reason: 'expired', cause: this.renewalError };
  }

  /** Ends the lease as lost if its deadline has passed. Returns whether it is still valid. */
  expire(now = this.#clock.now()): boolean {
    if (now >= this.validUntil) this.lose(this.expiry);
    return !this.loss;
  }

  lose(loss: Loss): void {
    if (this.loss) return;
    this.loss = loss;
    this.end();
    this.owner.onLoss(this);
    this.holder?.onLoss(loss);
  }

  /** Ignores losses that the backend reports from now on. */
  end(): void {
    this.#hasEnded = true;
  }
}
