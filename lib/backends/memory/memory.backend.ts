import type { Claim, Grant, Holding, LockBackend, LockState, Recollection, ReleaseAnswer } from '../../core/backend';
import { holderPrefixOf, provableUntil } from '../../core/backend';
import { clock, option, resolveOptions } from '../../core/input/checks';
import { Alarm } from '../../core/runtime/alarm';
import { type Clock, epochMicros, systemClock } from '../../core/runtime/clock';
import { LockLostError } from '../../core/errors';
import type { OrUndefined } from '../../core/options';
import { DoneWork } from './done-work';

/** Options for `memoryBackend()`. */
export interface MemoryBackendOptions {
  /** The clock that determines when locks expire. Default: the system clock. */
  clock?: Clock;
}

/**
 * Creates a backend that keeps locks in the memory of this process.
 * Use it for a single instance, in development and in tests. It provides no mutual exclusion between processes.
 *
 * Services that share one backend object exclude each other, like processes that share a server.
 *
 * @throws LockConfigError if an option is invalid
 */
export function memoryBackend(input: OrUndefined<MemoryBackendOptions> = {}): LockBackend {
  return new MemoryBackend(resolveOptions('memoryBackend', input, OPTIONS).clock);
}

const OPTIONS = { clock: option(clock, systemClock) };

interface Holder {
  readonly claim: Claim;
  readonly lastFence: number;
  expiresAt: number;
}

interface Waiter {
  readonly claim: Claim;
  readonly grant: (grant: Grant) => void;
}

/** The state of one key. */
interface Entry {
  /** The current holders, by holder ID. */
  readonly holders: Map<string, Holder>;
  readonly queue: Set<Waiter>;
  /**
   * Cached lower bounds of the holders' expiry times and of their `permits` limits.
   * They spare most operations a loop over all holders.
   */
  firstExpiry: number;
  fewestPermits: number;
  /**
   * Whether the lock was detached from its process (see `resume`).
   * Its holder might never release it, so a timer must clean it up.
   */
  isDetached?: boolean;
  /** Fires when the earliest holder expires. Set only while claims are queued, or if the lock was detached. */
  alarm?: Alarm;
}

/**
 * Each key has its holders and a queue of claims, strictly first come, first served. A claim is granted if no other
 * claim is queued before it and no holder excludes it. Every change of a key ends with `#advance`, which removes
 * expired holders, grants claims from the head of the queue, and deletes the entry if it is empty.
 */
class MemoryBackend implements LockBackend {
  readonly name = 'memory';
  readonly place = 'the memory of this process';
  readonly #entries = new Map<string, Entry>();
  /**
   * The last fencing token of any key. Starts at the current time in microseconds, so that tokens keep increasing
   * after a restart.
   */
  #lastFence = epochMicros();

  readonly #done: DoneWork;

  constructor(readonly clock: Clock) {
    this.#done = new DoneWork(clock);
  }

  async acquire(claim: Claim): Promise<Grant | null> {
    const entry = this.#entries.get(claim.key) ?? emptyEntry();
    this.#removeExpired(entry);

    const isHolder = entry.holders.has(claim.holder);
    const canGrant = isHolder || (entry.queue.size === 0 && canHold(claim, entry));
    if (canGrant) {
      this.#entries.set(claim.key, entry);
      const grant = this.#grant(claim, entry);
      if (isHolder) this.#advance(claim.key, entry); // the new ttl may expire earlier than the old one
      return grant;
    }

    if (claim.wait) return this.#enqueue(claim, entry);
    this.#advance(claim.key, entry);
    return null;
  }

  async renew(grants: readonly Grant[]): Promise<(number | null)[]> {
    return grants.map((grant) => (grant as MemoryGrant).renew());
  }

  /**
   * Takes over the lock from the previous holder: `claim.from`, or a holder with the same ID prefix.
   * See `LockBackend.resume`.
   */
  async resume(claim: Claim): Promise<Grant | null> {
    const entry = this.#entries.get(claim.key);
    if (!entry) return null;
    this.#removeExpired(entry);

    const found = findPrevious(claim, entry);
    if (!found) return null;
    const [id, previous] = found;
    entry.isDetached = true;

    let grant: Grant;
    if (id === claim.holder) {
      previous.expiresAt = this.clock.now() + claim.ttl;
      grant = this.#grantOf(previous, BigInt(previous.lastFence), entry);
    } else {
      const isOutdated = claim.fence !== undefined && claim.fence <= previous.lastFence;
      if (isOutdated) return null;
      entry.holders.delete(id);
      grant = this.#grant(claim, entry);
    }

    this.#advance(claim.key, entry); // the new ttl may expire earlier than the old one
    return grant;
  }

  async free(key: string): Promise<boolean> {
    const entry = this.#entries.get(key);
    if (!entry) return false;
    this.#removeExpired(entry);

    const wasHeld = entry.holders.size > 0;
    entry.holders.clear();
    this.#advance(key, entry);
    return wasHeld;
  }

  async *list(prefix: string): AsyncGenerator<{ key: string } & LockState> {
    for (const key of [...this.#entries.keys()]) {
      if (!key.startsWith(prefix)) continue;
      const state = await this.inspect(key);
      if (state.holders.length + state.waiters > 0) yield { key, ...state };
    }
  }

  async recall(key: string): Promise<Recollection> {
    return this.#done.recall(key);
  }

  async remember(key: string, work: Parameters<DoneWork['remember']>[1], holding: Holding): Promise<void> {
    // The check for a lost lock is skipped if `isHeld` is undefined: the caller passed no grant, or a wrapping backend
    // passed its own.
    const { isHeld } = 'grant' in holding ? (holding.grant as Partial<MemoryGrant>) : {};
    if (isHeld === false) throw new LockLostError(key, { reason: 'stolen' });
    this.#done.remember(key, work);
  }

  async forget(key: string): Promise<boolean> {
    return this.#done.forget(key);
  }

  async inspect(key: string): Promise<LockState> {
    const { holders, queue } = this.#entries.get(key) ?? emptyEntry();
    const now = this.clock.now();
    const unexpired = [...holders.values()].filter(({ expiresAt }) => now < expiresAt);

    return {
      holders: unexpired.map(({ claim, lastFence, expiresAt }) => ({
        label: claim.label,
        mode: claim.mode,
        fencingToken: BigInt(lastFence),
        remainingTime: expiresAt - now,
      })),
      waiters: queue.size,
    };
  }

  /** Queues the claim until `#advance` grants it, or its signal aborts. */
  #enqueue(claim: Claim, entry: Entry): Promise<Grant> {
    claim.signal.throwIfAborted();
    return new Promise((resolve, reject) => {
      const onAbort = (): void => {
        entry.queue.delete(waiter);
        this.#advance(claim.key, entry);
        reject(claim.signal.reason as Error);
      };
      const waiter: Waiter = {
        claim,
        grant: (grant) => {
          claim.signal.removeEventListener('abort', onAbort);
          resolve(grant);
        },
      };

      entry.queue.add(waiter);
      claim.signal.addEventListener('abort', onAbort, { once: true });
      this.#advance(claim.key, entry);
      if (entry.queue.has(waiter)) claim.contended();
    });
  }

  /** Makes the claim a holder, and reserves its fencing tokens. */
  #grant(claim: Claim, entry: Entry): Grant {
    const fence = Number(claim.fence ?? this.#lastFence + 1);
    const lastFence = fence + claim.fences - 1;
    this.#lastFence = Math.max(this.#lastFence, lastFence);

    const holder: Holder = { claim, lastFence, expiresAt: this.clock.now() + claim.ttl };
    entry.holders.set(claim.holder, holder);
    return this.#grantOf(holder, BigInt(fence), entry);
  }

  /** Includes the holder in the entry's cached bounds, and returns the grant that renews and releases its lock. */
  #grantOf(holder: Holder, fence: bigint, entry: Entry): Grant {
    const { claim, expiresAt } = holder;
    entry.firstExpiry = Math.min(entry.firstExpiry, expiresAt);
    entry.fewestPermits = Math.min(entry.fewestPermits, permitsOf(claim));

    const isHeld = (): boolean => entry.holders.get(claim.holder) === holder && this.clock.now() < holder.expiresAt;
    const validUntil = provableUntil(expiresAt - claim.ttl, claim.ttl);
    return new MemoryGrant(fence, claim.fences, validUntil, {
      isHeld,
      queue: entry.queue,
      renew: () => {
        if (!isHeld()) return null;
        const renewedAt = this.clock.now();
        holder.expiresAt = Math.max(holder.expiresAt, renewedAt + claim.ttl);
        return provableUntil(renewedAt, claim.ttl);
      },
      release: () => {
        const wasHeld = isHeld();
        if (wasHeld) entry.holders.delete(claim.holder);
        this.#advance(claim.key, entry);
        return wasHeld;
      },
    });
  }

  #advance(key: string, entry: Entry): void {
    this.#removeExpired(entry);

    for (const waiter of entry.queue) {
      if (!canHold(waiter.claim, entry)) break;
      entry.queue.delete(waiter);
      waiter.grant(this.#grant(waiter.claim, entry));
    }

    entry.alarm?.stop();
    const needsAlarm = entry.queue.size > 0 || (entry.isDetached && entry.holders.size > 0);
    if (needsAlarm) {
      this.#advanceAtFirstExpiry(key, entry);
    } else if (entry.holders.size === 0 && this.#entries.get(key) === entry) {
      this.#entries.delete(key);
    }
  }

  /** Sets the entry's alarm, which keeps the process alive only while claims are queued. */
  #advanceAtFirstExpiry(key: string, entry: Entry): void {
    entry.alarm ??= new Alarm(this.clock);
    if (entry.queue.size > 0) entry.alarm.ref();
    else entry.alarm.unref();
    entry.alarm.setBy(entry.firstExpiry, () => this.#advance(key, entry));
  }

  #removeExpired(entry: Entry): void {
    const now = this.clock.now();
    if (now < entry.firstExpiry) return;

    entry.firstExpiry = Infinity;
    for (const [id, { expiresAt }] of entry.holders) {
      if (now >= expiresAt) entry.holders.delete(id);
      else entry.firstExpiry = Math.min(entry.firstExpiry, expiresAt);
    }
  }
}

/** The access of a grant to its lock. */
interface StoredLock {
  readonly queue: Entry['queue'];
  isHeld(): boolean;
  renew(): number | null;
  release(): boolean;
}

class MemoryGrant implements Grant {
  #answer: ReleaseAnswer | undefined;

  constructor(
    readonly fence: bigint,
    readonly fences: number,
    readonly validUntil: number,
    private readonly store: StoredLock,
  ) {}

  get isHeld(): boolean {
    return this.store.isHeld();
  }

  get hasWaiters(): boolean {
    return this.store.queue.size > 0;
  }

  renew(): number | null {
    return this.#answer ? null : this.store.renew();
  }

  async release(): Promise<ReleaseAnswer> {
    this.#answer ??= this.store.release() ? 'released' : 'lost';
    return this.#answer;
  }
}

function emptyEntry(): Entry {
  return { holders: new Map(), queue: new Set(), firstExpiry: Infinity, fewestPermits: Infinity };
}

/** Finds the holder from which a claim of `resume` takes over the lock, and its ID. */
function findPrevious(claim: Claim, entry: Entry): [id: string, holder: Holder] | undefined {
  const { from } = claim;
  const isPrevious = (id: string): boolean =>
    from === undefined ? holderPrefixOf(id) === holderPrefixOf(claim.holder) : id === from;
  return [...entry.holders].find(([id]) => isPrevious(id));
}

function permitsOf({ mode, permits }: Claim): number {
  return mode === 'exclusive' ? 1 : permits;
}

/** Checks whether the claim can hold the lock alongside the current holders. */
function canHold(claim: Claim, entry: Entry): boolean {
  const { holders } = entry;
  if (holders.size >= permitsOf(claim)) return false;
  if (holders.size < entry.fewestPermits) return true;

  // The cached bound may come from a holder that has left, so check the current holders.
  let fewest = Infinity;
  for (const holder of holders.values()) {
    fewest = Math.min(fewest, permitsOf(holder.claim));
    if (holders.size >= fewest) return false;
  }
  entry.fewestPermits = fewest;
  return true;
}
