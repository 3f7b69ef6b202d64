import type { Clock } from '../../core/runtime/clock';

/**
 * Converts the server's time to local time, for grants that arrive as notifications. `value` is a lower bound of (local
 * clock − server's clock) in ms. So an expiry in server time, plus this bound, is never later than the real expiry.
 *
 * A reply includes the server's time, which was read after the request was sent. So `sentAt − serverTime` is such a
 * bound. This is Cristian's algorithm ("Probabilistic clock synchronization", 1989) without the upper bound, which
 * is not needed.
 */
export class ClockBound {
  #best: { bound: number; at: number } | undefined;

  constructor(private readonly clock: Clock) {}

  /**
   * The bound, reduced by 1 % of its age since the clocks may run at different rates. `undefined` if no bound is known.
   */
  get value(): number | undefined {
    if (!this.#best) return undefined;
    const age = this.clock.now() - this.#best.at;
    return this.#best.bound - age * 0.01;
  }

  /**
   * Computes a lower bound of the clock offset from a reply, and keeps it if it is greater (more precise) than the
   * current bound.
   */
  update(sentAt: number, serverTime: number): void {
    this.check(serverTime);
    const bound = sentAt - serverTime;
    const known = this.value;
    if (known === undefined || bound > known) this.#best = { bound, at: this.clock.now() };
  }

  /** Resets the bound if a server time contradicts it: a clock was adjusted, or the time comes from another server. */
  check(serverTime: number): void {
    const known = this.value;
    if (known !== undefined && this.clock.now() - serverTime < known) this.reset();
  }

  reset(): void {
    this.#best = undefined;
  }
}
