import { AsyncResource } from 'node:async_hooks';
import { type Indexed, IndexedSet } from '../../core/runtime/indexed-set';
import { Alarm } from '../../core/runtime/alarm';
import type { Clock } from '../../core/runtime/clock';

/** A timer that fires later than this, in ms, shows that the process was blocked and could not receive answers. */
const BLOCKED_MS = 100;

/** What is given up if no answer arrives in time. */
export interface Timeout extends Indexed {
  /** How long it may take; 0 after an extension. Written by `Timeouts`, as is `due`. */
  ms: number;
  due: number;
  onTimeout(): void;
}

/** Timeouts for the answers of a store. They share one timer: nearly all are cancelled, and each timer is expensive. */
export class Timeouts<T extends Timeout = Timeout> {
  readonly pending = new IndexedSet<T>();
  readonly #alarm: Alarm;

  constructor(private readonly clock: Clock) {
    this.#alarm = new Alarm(clock);
  }

  /** Calls `onTimeout` after `ms`, or 50 % later if the process was blocked meanwhile. */
  start(timeout: T, ms: number): void {
    timeout.ms = ms;
    timeout.due = this.clock.now() + ms;
    if (this.pending.size === 0) this.#alarm.ref();
    this.pending.add(timeout);
    this.#alarm.setBy(timeout.due, this.#tick);
  }

  stop(timeout: T): void {
    this.pending.delete(timeout);
    if (this.pending.size === 0) this.#alarm.unref(); // cheaper than stopping it, since the next timeout can use it
  }

  /** Like `start`, for a function. Returns another one that cancels it. */
  after(ms: number, onTimeout: () => void): () => void {
    const timeout = { ms, onTimeout, due: 0, setIndex: -1 } as T;
    this.start(timeout, ms);
    return () => this.stop(timeout);
  }

  /** Settles as the promise does, but rejects with `timeoutError()` after `ms`. */
  limit<R>(ms: number, promise: Promise<R>, timeoutError: () => Error): Promise<R> {
    // `Promise.race` and `finally` would create six promises, each of which is expensive with an `AsyncLocalStorage`.
    return new Promise((resolve, reject) => {
      const cancel = this.after(ms, () => reject(timeoutError()));
      promise.then(
        (value) => (cancel(), resolve(value)),
        (error: Error) => (cancel(), reject(error)),
      );
    });
  }

  /** Bound, since it would otherwise run in the async context of the call that started the timer. */
  readonly #tick = AsyncResource.bind((due: number): void => {
    const now = this.clock.now();
    const wasBlocked = now - due > BLOCKED_MS;
    let next = Infinity;
    for (const timeout of this.pending) {
      if (now >= timeout.due && wasBlocked && timeout.ms > 0) {
        timeout.due = now + timeout.ms / 2;
        timeout.ms = 0;
      }
      if (now < timeout.due) {
        next = Math.min(next, timeout.due);
      } else {
        this.pending.delete(timeout);
        timeout.onTimeout();
      }
    }
    if (this.pending.size > 0) this.#alarm.setBy(next, this.#tick);
  });
}
