import { withoutAsyncContext, type Clock, MAX_TIMER_MS, type Timer } from './clock';

/**
 * A reusable one-shot timer. It keeps the process alive unless `unref` was called.
 * It does not capture the async context of the call that sets it, because it outlives that call.
 */
export class Alarm {
  /**
   * The clock time that `setBy` has scheduled, or `Infinity` once the timer has fired or stopped.
   * Written only by this class.
   */
  time = Infinity;
  #timer: Timer | undefined;
  #hasRef = true;

  constructor(private readonly clock: Clock) {}

  get isSet(): boolean {
    return this.#timer !== undefined;
  }

  /**
   * Schedules the callback in `ms`, replacing any pending one.
   * The delay is capped at `MAX_TIMER_MS`, so a longer one fires early.
   */
  set(ms: number, callback: () => void): void {
    this.stop();

    const onTime = (): void => {
      this.#timer = undefined;
      this.time = Infinity;
      callback();
    };
    const delay = Math.min(MAX_TIMER_MS, Math.max(0, Math.ceil(ms)));
    this.#timer = withoutAsyncContext(() => this.clock.setTimeout(onTime, delay));
    if (!this.#hasRef) this.#timer.unref?.();
  }

  /**
   * Schedules the callback for the clock time `time`, unless `setBy` has already scheduled a callback for that time or
   * an earlier one. The callback receives `time`, not the time at which it actually runs.
   */
  setBy(time: number, callback: (time: number) => void): void {
    if (time >= this.time) return;
    this.set(time - this.clock.now(), () => callback(time));
    this.time = time;
  }

  stop(): void {
    if (this.#timer) this.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    this.time = Infinity;
  }

  /** Makes the pending timer and all later ones keep the process alive. */
  ref(): this {
    this.#hasRef = true;
    this.#timer?.ref?.();
    return this;
  }

  /** Lets the process exit despite the pending timer and all later ones. */
  unref(): this {
    this.#hasRef = false;
    this.#timer?.unref?.();
    return this;
  }
}
