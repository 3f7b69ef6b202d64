import { type Linked, LinkedList } from '../runtime/linked-list';

/** One call that has joined a lock. */
export interface JoinedCall {
  /** Whether other readers may run beside the call. All other calls are writers. */
  readonly isReader: boolean;
  /** The joined call inside which this call was made. Absent if the lock's own critical section made it. */
  readonly caller: JoinedCall | undefined;
  /** Written only by `JoinedCalls`. */
  isRunning: boolean;
}

interface Waiter extends Linked<Waiter> {
  readonly call: JoinedCall;
  readonly onStart: () => void;
}

/**
 * A read-write lock for the calls that have joined one lock.
 *
 * 1. A call ignores the calls that enclose it, which usually await it.
 * 2. Apart from these, a writer starts only if no call is running, and a reader only if no writer is running.
 * 3. The calls of one caller start in order. Those of different callers have no order: a call that queued behind a
 *    sibling of its caller would deadlock.
 */
export class JoinedCalls {
  #running = 0;
  #runningWriters = 0;
  /** The waiting calls of each caller that has any. */
  readonly #queues = new Map<JoinedCall | undefined, LinkedList<Waiter>>();

  /** Starts the call if it need not wait. */
  tryStart(call: JoinedCall): boolean {
    const mayStart = !this.#queues.has(call.caller) && this.#isFreeFor(call);
    if (mayStart) this.#start(call);
    return mayStart;
  }

  /** Queues a call that `tryStart` has refused, and resolves when the call has started. @throws the abort reason */
  wait(call: JoinedCall, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const queue = this.#queues.get(call.caller) ?? new LinkedList<Waiter>();
      const onAbort = (): void => {
        queue.delete(waiter);
        reject(signal.reason as Error);
        this.#startWaiters();
      };
      const onStart = (): void => {
        signal.removeEventListener('abort', onAbort);
        resolve();
      };
      const waiter: Waiter = { call, onStart, previous: undefined, next: undefined };

      queue.add(waiter);
      this.#queues.set(call.caller, queue);
      signal.addEventListener('abort', onAbort, { once: true });
    });
  }

  /** Lets the next calls start. Does nothing if the call has not started. */
  end(call: JoinedCall): void {
    if (!call.isRunning) return;

    call.isRunning = false;
    this.#running--;
    if (!call.isReader) this.#runningWriters--;
    this.#startWaiters();
  }

  #start(call: JoinedCall): void {
    call.isRunning = true;
    this.#running++;
    if (!call.isReader) this.#runningWriters++;
  }

  #startWaiters(): void {
    for (const [caller, queue] of this.#queues) {
      while (queue.first && this.#isFreeFor(queue.first.call)) {
        const waiter = queue.first;
        queue.delete(waiter);
        this.#start(waiter.call);
        waiter.onStart();
      }
      if (queue.size === 0) this.#queues.delete(caller);
    }
  }

  #isFreeFor({ isReader, caller }: JoinedCall): boolean {
    let conflicts = isReader ? this.#runningWriters : this.#running;
    for (let outer = caller; outer && conflicts > 0; outer = outer.caller) {
      const isCounted = outer.isRunning && !(isReader && outer.isReader);
      if (isCounted) conflicts--;
    }
    return conflicts === 0;
  }
}
