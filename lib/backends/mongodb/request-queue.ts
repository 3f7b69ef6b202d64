import { Alarm } from '../../core/runtime/alarm';
import { asUnsent, type DatabaseContext, withTimeout } from '../kit/requests';

/**
 * If no waiting request could start for this many ms, the running requests no longer count. They may be constant
 * renewals, or may hang on a silent primary while the driver has another pool for the next primary.
 */
const STALL = 1_000;

/**
 * Keeps the requests for which the client has no connection. The driver's own queue is strictly FIFO, so a renewal
 * would wait there behind every earlier request.
 */
export class RequestQueue {
  readonly #running = new Set<Promise<unknown>>();
  readonly #waiting = new Set<() => void>();
  readonly #alarm: Alarm;

  /** @param size - returns how many requests may be in the driver at a time */
  constructor(
    private readonly context: DatabaseContext,
    private readonly size: () => number,
  ) {
    this.#alarm = new Alarm(context.clock).unref();
  }

  get hasBacklog(): boolean {
    return this.#waiting.size > 0 || this.#running.size > this.size();
  }

  /** Sends the request when there is room, or at once if it is urgent. Never sends it after `commandTimeout`. */
  run<T>(send: () => Promise<T>, isUrgent: boolean): Promise<T> {
    if (isUrgent || this.#running.size < this.size()) return withTimeout(this.context, this.#send(send));

    const { promise: request, resolve } = Promise.withResolvers<T>();
    const start = (): void => resolve(this.#send(send));
    this.#waiting.add(start);
    this.#watchForStall();

    return withTimeout(this.context, request).catch((error: unknown) => {
      const wasWaiting = this.#waiting.delete(start);
      throw wasWaiting ? asUnsent(error) : error;
    });
  }

  #send<T>(send: () => Promise<T>): Promise<T> {
    const request = send();
    this.#running.add(request);

    const onEnd = (hasAnswered: boolean): void => {
      this.#running.delete(request);
      // During an outage, leave all requests to the driver, so that they fail together and not one group at a time.
      this.#startUpTo(hasAnswered ? this.size() : Infinity);
    };
    request.then(
      () => onEnd(true),
      (error: Error) => onEnd(error.name === 'MongoServerError'),
    );
    return request;
  }

  readonly #onStall = (): void => {
    this.#running.clear();
    this.#startUpTo(this.size());
  };

  #startUpTo(limit: number): void {
    for (const start of this.#waiting) {
      if (this.#running.size >= limit) break;
      this.#waiting.delete(start);
      this.#alarm.stop();
      start();
    }
    this.#watchForStall();
  }

  #watchForStall(): void {
    if (this.#waiting.size > 0 && !this.#alarm.isSet) this.#alarm.set(STALL, this.#onStall);
  }
}
