import { apart, type Clock, MAX_TIMER_MS, type Timer } from './clock';

/**
 * A timer that is set again and again, and rings at most once each time. It keeps the process alive, unless `unref` was called. It does not
 * keep the async context of whoever has set it, since it outlives that call.
 */
export class Alarm {
  /** The time of the last `setBy`, on the clock, until it rings or is stopped. Only changed here. */
  time = Infinity;
  #timer: Timer | undefined;
  #hasRef = true;

  constructor(private readonly clock: Clock) {}

  get isSet(): boolean {
    return this.#timer !== undefined;
  }

  /** Rings after `ms`, instead of what it was set for. Rings too early if that is more than `MAX_TIMER_MS`. */
  set(ms: number, ring: () => void): void {
    this.stop();
    const onTime = (): void => {
      this.#timer = undefined;
      this.time = Infinity;
      ring();
    };
    const delay = Math.min(MAX_TIMER_MS, Math.max(0, Math.ceil(ms)));
    this.#timer = apart(() => this.clock.setTimeout(onTime, delay));
    if (!this.#hasRef) this.#timer.unref?.();
  }

  /** Rings at this time on the clock, unless another call has asked for an earlier one. `ring` may be called later than its `time`. */
  setBy(time: number, ring: (time: number) => void): void {
    if (time >= this.time) return;
    this.set(time - this.clock.now(), () => ring(time));
    this.time = time;
  }

  stop(): void {
    if (this.#timer) this.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    this.time = Infinity;
  }

  /** Keeps the process alive whenever it is set, from now on. */
  ref(): this {
    this.#hasRef = true;
    this.#timer?.ref?.();
    return this;
  }

  /** Lets the process exit, from now on. */
  unref(): this {
    this.#hasRef = false;
    this.#timer?.unref?.();
    return this;
  }
}
