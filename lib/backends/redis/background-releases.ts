import { type Clock, sleepUnref } from '../../core/runtime/clock';
import { PendingTasks } from '../kit/pending-tasks';
import type { Batcher } from './batcher';
import { keysOf } from './keys';

/** The delay before a failed release is retried, in ms. It doubles each time, up to `MAX_DELAY`. */
const FIRST_DELAY = 250;
const MAX_DELAY = 2_000;

/**
 * How many releases are repeated after a failover, and by how many ms they may be older than the last one. Those of resumed locks may be as old
 * as their tickets: with `grace`, whoever has detached the lock records it again.
 */
const MAX_REPEATED = 1_024;
const MAX_AGE = 5_000;

/** A holder or a waiter. */
export interface Released {
  readonly key: string;
  /** As Redis knows it. */
  readonly id: string;
  readonly ttl: number;
  /** The last token of a lock that was resumed: a failover may also lose that it went to this holder. */
  readonly last?: bigint;
  /** Whether its lock was taken from it. It may record it again, if it has not heard of that. */
  readonly isFreed?: boolean;
}

/** Removes cancelled claims from Redis, retries failed releases, and repeats those that a failover may have lost. */
export class BackgroundReleases {
  readonly #tasks = new PendingTasks();
  #isClosed = false;
  /** The last releases that were answered, in a ring. Copies, since an `Attempt` would keep much more in memory. */
  readonly #latest: (Released & { readonly at: number })[] = [];
  #count = 0;

  constructor(
    private readonly batcher: Batcher,
    private readonly clock: Clock,
  ) {}

  get isEmpty(): boolean {
    return this.#tasks.isEmpty;
  }

  /** @param last - the last request for the claim, which may still be in flight */
  add(released: Released, last: Promise<unknown> | undefined): void {
    void this.#tasks.add(this.#release(released, last).then(() => this.remember(released, this.clock.now())));
  }

  /** @param at - when it was released, on the clock */
  remember({ key, id, ttl, last, isFreed }: Released, at: number): void {
    this.#latest[this.#count++ % MAX_REPEATED] = {
      key,
      id,
      ttl,
      at,
      ...(last && { last }),
      ...(isFreed && { isFreed }),
    };
  }

  /** Repeats the last releases: a new primary that does not know them would keep the locks until their ttls pass. */
  repeat(): void {
    const newest = this.#latest[(this.#count - 1) % MAX_REPEATED]?.at ?? 0;
    const now = this.clock.now();
    const due = this.#latest.filter(
      ({ at, ttl, last }) => newest - at <= MAX_AGE || (last !== undefined && now < at + ttl),
    );
    for (const released of due) void this.#tasks.add(this.#release(released));
  }

  done(): Promise<void> {
    return this.#tasks.done();
  }

  /** Stops retrying. What is left in Redis expires after its ttl. */
  close(): void {
    this.#isClosed = true;
  }

  /** Retries after any error, until the claim must have expired. */
  async #release({ key, id, ttl, last, isFreed }: Released, request?: Promise<unknown>): Promise<void> {
    if (request) await request.catch(() => undefined); // a claim that arrives after its release would acquire the lock
    const until = this.clock.now() + 2 * Math.max(ttl, isFreed ? 10_000 : 1_000); // a server may be closed for new locks at first
    for (let delay = FIRST_DELAY; !this.#isClosed && this.clock.now() < until; delay = Math.min(2 * delay, MAX_DELAY)) {
      try {
        if (last !== undefined) await this.batcher.request(keysOf(key), ['outdate', id, String(last)]);
        await this.batcher.request(keysOf(key), [isFreed ? 'free' : 'release', id]);
        return;
      } catch {
        await sleepUnref(this.clock, delay);
      }
    }
  }
}
