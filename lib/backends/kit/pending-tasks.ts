import { nextIteration } from '../../core/runtime/next-iteration';

/** Counts the background tasks of a connection, which must end before the connection is closed. */
export class PendingTasks {
  #running = 0;
  #onIdle: (() => void) | undefined;

  get isEmpty(): boolean {
    return this.#running === 0;
  }

  /** Counts the task until it settles. Returns the same promise; the caller must handle its rejection. */
  add<T>(task: Promise<T>): Promise<T> {
    this.#running++;
    task.then(this.#end, this.#end);
    return task;
  }

  /** Resolves when all tasks have finished, including tasks that were started in the meantime. */
  async done(): Promise<void> {
    while (!this.isEmpty) {
      const { promise: idle, resolve } = Promise.withResolvers<void>();
      this.#onIdle = resolve;
      await idle;
      await nextIteration();
    }
  }

  readonly #end = (): void => {
    this.#running--;
    if (this.#running === 0) this.#onIdle?.();
  };
}
