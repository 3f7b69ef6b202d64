import type { Holding, LockBackend, Recollection } from './backend';
import { type Clock, sleep, systemClock } from './runtime/clock';
import { LockLostError, LockUnavailableError } from './errors';
import type { Hold } from './holding/hold';

/** How much longer work is remembered than asked for, in ms: callers who came in time may still wait for the lock. */
const FOR_WAITERS = 600_000;

/** How soon the store is asked again to remember work that was done, in ms. */
const RETRY_AFTER = 250;

/** The result of `LockService.once()`. If the work was already done, `ran` is `false` and there is no `result`. */
export type OnceResult<T> =
  { readonly ran: true; readonly result: T } | { readonly ran: false; readonly result?: undefined };

/** Whether the backend can remember what was done. */
export function canRemember({ attempts, recall, remember }: LockBackend): boolean {
  return recall !== undefined && remember !== undefined && attempts === undefined;
}

/** The services that have warned of work that releases its lock. */
const warned = new WeakSet<object>();

/** Warns, once for each service, if the work itself has released the lock: then nobody could remember it. */
export function warnOfRelease(service: object, { key, hasEnded, isLost }: Hold, warn: (message: string) => void): void {
  if (!hasEnded || isLost || warned.has(service)) return;
  warned.add(service);
  warn(
    `The work of once() for "${key}" has released its lock itself, so it is not remembered, and the next call repeats it. ` +
      'Leave the release to once().',
  );
}

/** What a store remembers of one key. */
export interface Memory {
  /** Whether what was done is undone if it cannot be remembered. */
  readonly isTransactional: boolean;
  recall(holding?: Holding): Promise<Recollection>;
  remember(work: { readonly began: number; readonly ms: number }, holding: Holding): Promise<void>;
}

/**
 * A call whose work is done once. All times are the store's. Work counts from when its call was made, however late it began: if the first
 * try fails late, the next one does not take the place of work that is due after it.
 */
export class OnceCall {
  #madeAt = Infinity;
  #calledAt: number | undefined;

  /** @param ms - work is repeated if its call was made longer ago than this, before this one */
  constructor(
    private readonly memory: Memory,
    private readonly ms: number,
    private readonly clock: Clock = systemClock,
  ) {}

  /** Whether the work need not be done. To be asked when the call is made, and again under the lock. */
  async isDone(holding?: Holding): Promise<boolean> {
    const sentAt = this.clock.now();
    this.#calledAt ??= sentAt;
    const { now, began } = await this.memory.recall(holding);
    // An outage can delay the first request, which makes the call look newer than it is. The request under the lock corrects that.
    this.#madeAt = Math.min(this.#madeAt, now - (sentAt - this.#calledAt));
    return began !== undefined && this.#madeAt - began < this.ms;
  }

  /** Remembers the work. @throws LockLostError if the lock was lost before that */
  async remember(holding: Holding): Promise<void> {
    await this.memory.remember({ began: this.#madeAt, ms: this.ms + FOR_WAITERS }, holding);
  }

  /**
   * Remembers the work that has ended under the lock, unless the lock is lost. While the lock is held, nobody else begins the work: so a
   * store that is away for a moment is asked again, for up to the ttl or until the signal aborts. @throws LockUnavailableError after that
   */
  async rememberUnder(lock: Hold, holding: Holding, clock: Clock, signal?: AbortSignal): Promise<void> {
    for (const until = clock.now() + lock.ttl; lock.held; await sleep(clock, RETRY_AFTER)) {
      try {
        return await this.remember(holding);
      } catch (error) {
        if (error instanceof LockLostError) return lock.onLoss({ reason: error.reason, cause: error.cause });
        if (this.memory.isTransactional || !(error instanceof LockUnavailableError)) throw error;
        if (clock.now() < until && !signal?.aborted) continue;
        const message = `The work was done, but may be repeated, since the store did not remember it: ${error.message}`;
        throw new LockUnavailableError(message, { key: error.key, cause: error });
      }
    }
  }
}
