import { provableUntil } from '../../core/backend';

/**
 * The minimum gap between a write's response and a later write that confirms it, as a fraction of the session timeout. Every half tick, a
 * follower reports its active clients to the leader, in order with the writes that it forwards. A session timeout is at least two ticks,
 * unless `minSessionTimeout` was set lower.
 */
const REPORT_INTERVAL = 0.3;

interface Write {
  readonly sentAt: number;
  readonly answeredAt: number;
}

/**
 * Tracks the time until which a session is guaranteed to be alive.
 *
 * The leader ends a session if no follower has reported activity of its client for the session timeout. An acknowledged write
 * alone proves nothing: the follower may lose the leader before its next report. A later write that the quorum accepts proves
 * that this report has arrived, and that the leader was still the leader.
 *
 * All times are in ms, on the backend's clock.
 */
export class SessionLease {
  #timeout = 0;
  /** `-Infinity` until the session is created. Read-only outside this class. */
  validUntil = -Infinity;
  /** Acknowledged writes that no later write has confirmed yet. */
  #writes: Write[] = [];
  #resumedAt: number | undefined;

  /** Records that the quorum accepted the new session, at some time after `requestedAt`. */
  created(requestedAt: number, timeout: number): void {
    this.#timeout = timeout;
    this.#extend(requestedAt);
  }

  /**
   * Records that a new connection resumed the session. The leader accepted the connection after `requestedAt`, but only a write proves that
   * it was still the leader. Unconfirmed writes are dropped: the activity reports for the previous connection may never arrive.
   */
  resumed(requestedAt: number, timeout: number): void {
    this.#timeout = timeout;
    this.#writes = [];
    this.#resumedAt = requestedAt;
  }

  /** Called when the server has acknowledged a write on the current connection. */
  written(sentAt: number, answeredAt: number): void {
    if (this.#resumedAt !== undefined) this.#extend(this.#resumedAt);
    this.#resumedAt = undefined;
    this.#writes.push({ sentAt, answeredAt });
    while (sentAt - this.#writes[0]!.answeredAt >= this.#timeout * REPORT_INTERVAL)
      this.#extend(this.#writes.shift()!.sentAt);
  }

  #extend(activeAt: number): void {
    this.validUntil = Math.max(this.validUntil, provableUntil(activeAt, this.#timeout));
  }
}
