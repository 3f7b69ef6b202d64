/** An in-process FIFO mutex per key. Waiting for a turn needs no connection, unlike waiting in the store. */
export class Turns {
  /** For each key, a promise that resolves when its last caller has ended its turn. */
  readonly #last = new Map<string, Promise<unknown>>();

  /** Waits for all earlier callers of the keys, and resolves with a function that ends this turn. @throws the signal's abort reason */
  async take(keys: readonly string[], signal: AbortSignal): Promise<() => void> {
    const ends: (() => void)[] = [];
    const end = (): void => ends.forEach((each) => each());
    try {
      for (const key of keys) {
        const before = this.#last.get(key);
        const turn = new Promise<void>((resolve) => ends.push(resolve));
        const last = Promise.all([before, turn]).then(() => {
          if (this.#last.get(key) === last) this.#last.delete(key);
        });
        this.#last.set(key, last);
        if (before) await until(before, signal);
      }
      return end;
    } catch (error) {
      end();
      throw error;
    }
  }
}

/** Waits for `settled`, unless the signal aborts first. @throws the signal's abort reason */
export function until(settled: Promise<unknown>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort, { once: true });
    void settled.then(() => {
      signal.removeEventListener('abort', abort);
      resolve();
    });
  });
}
