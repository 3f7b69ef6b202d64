import { types } from 'node:util';
import { systemClock } from '../../core/runtime/clock';
import type { RetainedLocks } from '../../core/sections/retained-locks';

/** If a request fails while it waits, an interceptor that has delayed a release for this many ms is reported as a possible cause. */
const SLOW_INTERCEPTORS = 500;

/** The requests whose method has returned, but whose interceptors are still running, with the time of that return. Oldest first. */
const committing = new Map<RequestProgress, number>();

/** Tracks one request of a locked handler from the start of its method, through the commit of its interceptors, to the release. */
export class RequestProgress {
  hasStarted = false;
  /** Whether `end` was called. The release may still be pending. */
  isEnding = false;
  /** Whether the method has returned its result, so that an interceptor may be committing. */
  isCommitting = false;
  /** Whether an outer interceptor, such as a timeout, has stopped waiting for the commit. The response then does not wait either. */
  isAbandoned = false;
  readonly #commits = new Set<Promise<unknown>>();
  /** The functions that record the success of `once`. */
  readonly #records: (() => Promise<void>)[] = [];

  constructor(
    private readonly retained: RetainedLocks,
    private readonly warn: (problem: string) => void,
    /** Called if the handler turns out to be a stream. Not assigned later: V8 puts such a closure in the old generation, which is slow. */
    readonly onStream: () => void,
  ) {}

  readonly deferRecord = (record: () => Promise<void>): void => {
    if (this.retained.hasEnded) this.warn(NOT_RECORDED);
    else this.#records.push(record);
  };

  /** Delays the release until the value has settled, if it is a promise. Other thenables are lazy queries, which would run twice. */
  waitFor(value: unknown): void {
    if (!types.isPromise(value)) return;
    const commit = value.catch(() => this.onError()).finally(() => this.#commits.delete(commit));
    this.#commits.add(commit);
  }

  /** Called when the interceptors have received the method's result. */
  onResult(): void {
    this.isCommitting = !this.isEnding && this.retained.isRequested;
    if (this.isCommitting && !committing.has(this)) committing.set(this, systemClock.now());
  }

  /** Called when an attempt has failed, even if an outer interceptor retries it or hides the error. */
  onError(): void {
    this.#records.length = 0;
    const [[holder, since = Infinity] = []] = committing;
    if (!this.hasStarted && systemClock.now() - since >= SLOW_INTERCEPTORS) holder!.warn(SLOW_RELEASE);
  }

  /** Waits for the commits, records `once` if the request has succeeded, and releases the locks. @throws LockError */
  end(isSuccess: boolean, result?: unknown): Promise<void> {
    this.isEnding = true;
    if (!committing.delete(this) && this.#commits.size + this.#records.length === 0)
      return this.retained.release(result);
    // Wait for one microtask: RxJS may unsubscribe from an interceptor that is committing only after it has ended the request.
    return Promise.resolve().then(() => {
      const released = this.#commitAndRecord(isSuccess).finally(() => this.retained.release(result));
      return this.isAbandoned ? void released.catch(() => undefined) : released;
    });
  }

  async #commitAndRecord(isSuccess: boolean): Promise<void> {
    for (const commit of this.#commits) await commit;
    for (const record of isSuccess ? this.#records : []) await record();
  }
}

export const USE_METHOD_SCOPE = "If no interceptor needs the lock, set scope: 'method'.";

const NOT_RECORDED = `has not recorded "once", because the request ended before the method returned. ${USE_METHOD_SCOPE}`;

const SLOW_RELEASE =
  'was kept for slow interceptors while a waiting request failed. If waiting requests hold all connections of a pool that those ' +
  `interceptors need, they deadlock. Set scope: 'request', so that requests wait before they begin a transaction. ${USE_METHOD_SCOPE}`;
