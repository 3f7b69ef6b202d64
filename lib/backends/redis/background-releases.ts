import { type Clock, sleepUnref } from '../../core/runtime/clock';
import { PendingTasks } from '../kit/pending-tasks';
import type { Batcher } from './batcher';
import { keysOf } from './keys';

/** The delay before a failed release is retried, in ms. It doubles each time, up to `MAX_DELAY`. */
const FIRST_DELAY = 250;
const MAX_DELAY = 2_000;

/**
 * After a failover, up to `MAX_REPEATED` recent releases are repeated, if they were within `MAX_AGE` ms of the latest
 * release, or if the lock's TTL has not elapsed since. A server that starts from a snapshot may still have such a lock.
 * With the `grace` option, the process that detached a lock would also restore it. On a Cluster, each failed connection
 * to a node repeats them, one command at a time, so the TTL counts only for a lock that was taken over with `resume`.
 */
const MAX_REPEATED = 1_024;
const MAX_AGE = 5_000;

/** A holder or waiter to remove from Redis. */
export interface Released {
  readonly key: string;
  /** The claim's id in Redis. */
  readonly id: string;
  readonly ttl: number;
  /**
   * The holder's fencing token. Set only after `resume`: if a failover undoes that takeover, the previous holder must
   * be removed too.
   */
  readonly last?: bigint;
  /** Whether the lock was force-released. A holder that has not noticed this may restore the lock after a failover. */
  readonly isForced?: boolean;
}

/**
 * Removes cancelled claims from Redis, retries failed releases, and repeats the releases that a failover may have lost.
 */
export class BackgroundReleases {
  readonly #tasks = new PendingTasks();
  #isClosed = false;
  /**
   * A ring buffer of the latest completed releases.
   * It stores copies, since an `Attempt` would keep much more in memory.
   */
  readonly #latest: (Released & { readonly at: number })[] = [];
  #count = 0;

  constructor(
    private readonly batcher: Batcher,
    private readonly clock: Clock,
  ) {}

  get isEmpty(): boolean {
    return this.#tasks.isEmpty;
  }

  /** Releases a claim in the background. @param last - the claim's last request, which may still be in flight */
  add(released: Released, last: Promise<unknown> | undefined): void {
    const task = this.#release(released, last).then(() => this.remember(released, this.clock.now()));
    void this.#tasks.add(task);
  }

  /** Records a completed release for `repeat`. @param at - the time of the release, on the local clock */
  remember({ key, id, ttl, last, isForced }: Released, at: number): void {
    const slot = this.#count % MAX_REPEATED;
    this.#count++;
    this.#latest[slot] = {
      key,
      id,
      ttl,
      at,
      ...(last && { last }),
      ...(isForced && { isForced }),
    };
  }

  /** Repeats the latest releases: a new primary that missed them would keep the locks until their TTLs expire. */
  repeat(): void {
    const newest = this.#latest[(this.#count - 1) % MAX_REPEATED]?.at ?? 0;
    const now = this.clock.now();
    const due = this.#latest.filter(({ at, ttl, last }) => {
      const isRecent = newest - at <= MAX_AGE;
      const mayStillExist = now < at + ttl && (last !== undefined || !this.batcher.topology.hasSeveralSlots);
      return isRecent || mayStillExist;
    });

    for (const released of due) void this.#tasks.add(this.#release(released));
  }

  done(): Promise<void> {
    return this.#tasks.done();
  }

  /** Stops retrying. Claims that remain in Redis expire after their TTL. */
  close(): void {
    this.#isClosed = true;
  }

  /** Sends a release, and retries after any error until the claim must have expired. */
  async #release({ key, id, ttl, last, isForced }: Released, request?: Promise<unknown>): Promise<void> {
    // Wait, or the release could overtake the acquire request and miss it.
    if (request) await request.catch(() => undefined);

    // Retry a force-release for longer, because the `grace` option delays it after a failover.
    const until = this.clock.now() + 2 * Math.max(ttl, isForced ? 10_000 : 1_000);
    let delay = FIRST_DELAY;
    while (!this.#isClosed && this.clock.now() < until) {
      try {
        if (last !== undefined) {
          const { value } = await this.batcher.request(keysOf(key), ['outdate', id, String(last)]);
          if (Number(value) < 0) return; // a newer holder, which has the same id if it is an owner of `lockStore()`
        }
        await this.batcher.request(keysOf(key), [isForced ? 'free' : 'release', id]);
        return;
      } catch {
        await sleepUnref(this.clock, delay);
        delay = Math.min(2 * delay, MAX_DELAY);
      }
    }
  }
}
