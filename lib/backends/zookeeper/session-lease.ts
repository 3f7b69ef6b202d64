import { provableUntil } from '../../core/backend';

/**
 * The time within which a follower reports a client's activity to the leader, as a fraction of the session timeout.
 * Followers report every half `tickTime`, and a session timeout is at least twice `tickTime`, unless
 * `minSessionTimeout` was set lower. The fraction is thus at most 0.25, plus a margin. Reports and writes reach the
 * leader in order, so a write that is sent this long after an earlier write's response proves that the earlier
 * write was reported.
 */
const REPORT_INTERVAL = 0.3;

interface Write {
  readonly sentAt: number;
  readonly answeredAt: number;
}

/**
 * Tracks the time until which a session is guaranteed to be alive.
 *
 * The leader ends a session if no follower has reported activity of its client for the session timeout. An acknowledged
 * write alone proves nothing: the follower may be disconnected from the leader before its next report. A later write
 * that the quorum accepts proves that this report has arrived, and that the leader had not been replaced.
 *
 * All times are in ms, on the backend's clock.
 */
export class SessionLease {
  #timeout = 0;
  /** `-Infinity` until the session is created. Read-only outside this class. */
  validUntil = -Infinity;
  /**
   * Acknowledged writes that do not extend `validUntil` yet, because no sufficiently later write has been acknowledged.
   */
  #writes: Write[] = [];
  #resumedAt: number | undefined;

  /** Records that the quorum accepted the new session, at some time after `requestedAt`. */
  created(requestedAt: number, timeout: number): void {
    this.#timeout = timeout;
    this.#extend(requestedAt);
  }

  /**
   * Records that a new connection resumed the session after `requestedAt`. This extends `validUntil` only after the
   * next write, which proves that the leader that accepted the connection had not been replaced. Drops the earlier
   * writes, because the leader may never receive the follower's activity reports for the previous connection.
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
    while (sentAt - this.#writes[0]!.answeredAt >= this.#timeout * REPORT_INTERVAL) {
      const reported = this.#writes.shift()!;
      this.#extend(reported.sentAt);
    }
  }

  #extend(activeAt: number): void {
    this.validUntil = Math.max(this.validUntil, provableUntil(activeAt, this.#timeout));
  }
}
