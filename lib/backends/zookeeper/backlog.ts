// How a session serves more claims than fit into `commandTimeout`.
// The reasons for the numbers are in docs/internals/zookeeper.md#the-backlog.
//
// 1. While `MAX_UNANSWERED` requests await their replies, new claims wait in the backlog. Each reply admits the oldest.
//    Heartbeats, releases and queued waiters bypass the backlog, so they wait for no more than those requests.
//    Inspections bypass it too, and do not count: a steady stream of them would otherwise keep all claims out.
// 2. A claim is overdue after `commandTimeout`. It then gets extra time, for as long as replies move the backlog.
// 3. It must be admitted within its `waitTimeout`, or twice `commandTimeout` if that is longer. The replies to its own
//    requests can take another `commandTimeout`.
// 4. All extra time ends while the latest heartbeat is slow.

import type { Clock } from '../../core/runtime/clock';
import { type Linked, LinkedList } from '../../core/runtime/linked-list';
import { Timeouts } from '../kit/timeouts';
import { overloaded } from './failures';

/** By default, a follower in an ensemble of three servers stops reading requests at the same number. */
const MAX_UNANSWERED = 500;
/** How long a claim with a short `waitTimeout` may wait in the backlog, as a multiple of `commandTimeout`. */
const MIN_WAIT = 2;
/** How often the overdue claims are checked, in ms. */
const CHECK_INTERVAL = 100;

/** The parts of `Session` that its backlog reads. */
export interface BacklogSession {
  readonly requests: { readonly unanswered: number; readonly isOver: boolean };
  readonly isHeartbeatSlow: boolean;
}

/** A claim whose `commandTimeout` has passed. Times are in ms, on the backend's clock. */
export interface OverdueClaim {
  /** When its `commandTimeout` began. */
  readonly since: number;
  /** When the backlog admitted it, or `-Infinity`. */
  readonly admittedAt: number;
  readonly waitTimeout: number;
  /** Rejects the claim. @param overload - the error, unless the backlog is not the cause */
  expire(overload?: Error): void;
}

interface Entry extends Linked<Entry> {
  readonly send: () => void;
}

/** Holds back a session's new claims while its connection is busy, and decides how long they may take. */
export class Backlog {
  readonly #entries = new LinkedList<Entry>();
  readonly #overdue = new Set<OverdueClaim>();
  /** When a reply last arrived while claims were in the backlog, or overdue. */
  #movedAt = -Infinity;
  /** Unlike a plain timer, it lets the driver read its replies after the event loop was blocked. */
  readonly #timeouts: Timeouts;
  #cancelCheck: (() => void) | undefined;

  constructor(
    private readonly session: BacklogSession,
    private readonly commandTimeout: number,
    private readonly clock: Clock,
  ) {
    this.#timeouts = new Timeouts(clock);
  }

  /**
   * Whether a new claim must wait. A closed connection counts as full, because the requests of a whole burst would fail
   * on it, and then be repeated together.
   */
  get isFull(): boolean {
    const { unanswered, isOver } = this.session.requests;
    return isOver || unanswered >= MAX_UNANSWERED;
  }

  /**
   * Adds a claim to the end of the backlog. Returns a function that removes the claim.
   *
   * @param send - sends the claim's first requests. It must do so synchronously, or a new claim could take the room
   */
  add(send: () => void): () => void {
    const entry: Entry = { send, previous: undefined, next: undefined };
    this.#entries.add(entry);
    return () => this.#entries.delete(entry);
  }

  /** Admits the oldest claims, until the room that the reply has made is used. */
  onReply(): void {
    // The last claims of a burst have left the backlog, but still wait behind its requests.
    const isInBurst = this.#entries.first !== undefined || this.#overdue.size > 0;
    if (isInBurst) this.#movedAt = this.clock.now();

    // A claim that the session's budget refuses sends nothing, so no reply to it would admit the next claim.
    while (!this.isFull) {
      const { first } = this.#entries;
      if (!first) return;

      this.#entries.delete(first);
      first.send();
    }
  }

  /** Expires the claim now, or when its extra time ends. Returns a function that cancels the expiry. */
  extend(claim: OverdueClaim): () => void {
    this.#overdue.add(claim);
    this.#check(claim, this.clock.now());
    this.#updateTimer();

    return () => {
      this.#overdue.delete(claim);
      this.#updateTimer();
    };
  }

  /** Keeps a check scheduled for as long as claims are overdue. */
  #updateTimer(): void {
    if (this.#overdue.size > 0) {
      this.#cancelCheck ??= this.#timeouts.after(CHECK_INTERVAL, () => this.#checkAll());
      return;
    }

    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
  }

  #checkAll(): void {
    const now = this.clock.now();
    for (const claim of this.#overdue) this.#check(claim, now);

    this.#cancelCheck = undefined;
    this.#updateTimer();
  }

  /** Expires the claim, unless it has extra time left. */
  #check(claim: OverdueClaim, now: number): void {
    const isMoving = now - this.#movedAt < this.commandTimeout;
    const { isHeartbeatSlow } = this.session;
    const hasExtraTime = isMoving && !isHeartbeatSlow && now < this.#deadlineOf(claim);
    if (hasExtraTime) return;

    this.#overdue.delete(claim);
    if (isMoving) claim.expire(overloaded(now - claim.since, { isHeartbeatSlow }));
    else claim.expire();
  }

  #deadlineOf({ since, admittedAt, waitTimeout }: OverdueClaim): number {
    const longestWait = Math.max(waitTimeout, MIN_WAIT * this.commandTimeout);
    // Without time for their replies, an overloaded process would only send claims that are about to expire.
    const repliesDue = admittedAt + this.commandTimeout;
    return Math.max(since + longestWait, repliesDue);
  }
}
