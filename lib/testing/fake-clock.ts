import type { Clock, Timer } from '../core/runtime/clock';
import { duration } from '../core/input/duration';

interface FakeTimer extends Timer {
  readonly at: number;
  readonly callback: () => void;
}

/** A clock that advances only when the test tells it to. Use it to test expiry and timeouts without sleeping. */
export class FakeClock implements Clock {
  #now: number;
  readonly #timers = new Set<FakeTimer>();

  /** @param start - the initial value of `now()`, in ms. Default: 1,000 */
  constructor(start = 1_000) {
    this.#now = start;
  }

  /** The number of pending timers. */
  get pending(): number {
    return this.#timers.size;
  }

  now(): number {
    return this.#now;
  }

  setTimeout(callback: () => void, ms: number): Timer {
    const timer: FakeTimer = { at: this.#now + Math.max(0, ms), callback };
    this.#timers.add(timer);
    return timer;
  }

  clearTimeout(timer: Timer): void {
    this.#timers.delete(timer as FakeTimer);
  }

  /**
   * Advances the clock by `ms` milliseconds. Fires the due timers in order, and lets promises settle after each timer.
   */
  async advance(ms: number): Promise<void> {
    const until = this.#now + toMs(ms);
    await settle();

    for (let timer = this.#next(until); timer; timer = this.#next(until)) {
      this.#now = Math.max(this.#now, timer.at);
      this.#timers.delete(timer);
      timer.callback();
      await settle();
    }

    this.#now = Math.max(this.#now, until); // a callback may have moved the clock past `until` with stall()
  }

  /** Advances the clock by `ms` milliseconds without firing timers, to simulate a paused process. */
  stall(ms: number): void {
    this.#now += toMs(ms);
  }

  #next(until: number): FakeTimer | undefined {
    let next: FakeTimer | undefined;
    for (const timer of this.#timers) {
      const isDue = timer.at <= until;
      if (isDue && (!next || timer.at < next.at)) next = timer;
    }
    return next;
  }
}

/** Converts a duration to ms. Also accepts a string such as `'5s'`, as all other durations do. */
function toMs(ms: unknown): number {
  return typeof ms === 'number' && !Number.isNaN(ms) ? ms : duration(0)('ms', ms);
}

/** Resolves after all pending promise callbacks, including those that need an iteration of the event loop. */
function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}
