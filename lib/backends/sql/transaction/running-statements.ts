import { type Clock, sleep } from '../../../core/runtime/clock';
import { PendingTasks } from '../../kit/pending-tasks';
import type { Connection } from '../database/database';

/** How often the connection is checked while it runs a statement that does not report its end, in ms. */
const POLL_INTERVAL = 1;

type Callback = (this: unknown, ...results: unknown[]) => unknown;

/**
 * Tracks the statements that a critical section has passed to the driver. Most report their end through a promise or a
 * callback. Streams and cursors have no common way to do so, so only the state of the connection shows their end.
 */
export class RunningStatements {
  readonly #tasks = new PendingTasks();
  readonly #transactions = new PendingTasks();
  #hasStreams = false;

  constructor(
    private readonly connection: Connection,
    private readonly clock: Clock,
  ) {}

  /** Whether no statement is running, and no nested transaction is open. */
  get isEmpty(): boolean {
    const mayBeStreaming = this.#hasStreams && this.#isConnectionBusy;
    return this.#tasks.isEmpty && this.#transactions.isEmpty && !mayBeStreaming;
  }

  /**
   * Calls `send` with the arguments of a driver method, and returns its result.
   *
   * @param onError - called if the promise or the callback reports an error
   */
  track(args: readonly unknown[], send: (args: readonly unknown[]) => unknown, onError?: () => void): unknown {
    const { promise: ended, resolve: onEnd } = Promise.withResolvers<void>();

    const callback = args.at(-1);
    if (typeof callback === 'function' && !isSubmittable(args[0])) {
      const onResult: Callback = function (...results) {
        const [error] = results;
        if (error) onError?.();
        onEnd();
        return (callback as Callback).apply(this, results);
      };
      const command = send(args.with(-1, onResult));
      void this.#tasks.add(ended);
      return command;
    }

    const result = send(args);
    if (isPromise(result)) {
      void this.#tasks.add(ended);
      if (onError) result.catch(onError);
      return result.finally(onEnd); // a new promise, so that Node.js still reports an unhandled rejection
    }

    this.#hasStreams = true;
    return result;
  }

  /** Counts a nested transaction, which a commit must not cut in two. Returns the function that ends it. */
  beginNested(): () => void {
    const { promise: ended, resolve: onEnd } = Promise.withResolvers<void>();
    void this.#transactions.add(ended);
    return onEnd;
  }

  /** Works like `untilIdle`, but first waits for the nested transactions. */
  async untilEmpty(): Promise<void> {
    await this.#transactions.done();
    await this.untilIdle();
  }

  /** Resolves when the statements have ended, and the driver is ready for the next one. */
  async untilIdle(): Promise<void> {
    await this.#tasks.done();
    while (this.#isConnectionBusy) await sleep(this.clock, POLL_INTERVAL);
  }

  get #isConnectionBusy(): boolean {
    return !this.connection.hasEnded && this.connection.isBusy === true;
  }
}

/** Checks for a cursor, a stream or a `Query` of pg, which may ignore a callback. */
export function isSubmittable(statement: unknown): boolean {
  return typeof (statement as { submit?: unknown } | undefined)?.submit === 'function';
}

/** Does not check for `then`, which a `Query` of mysql2 has only to report a mistake. */
function isPromise(value: unknown): value is Promise<unknown> {
  return typeof (value as Partial<Promise<unknown>> | undefined)?.finally === 'function';
}
