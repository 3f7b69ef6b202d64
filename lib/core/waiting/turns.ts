/** The callers of each key in this process, one at a time. A turn needs no connection, unlike a wait in the store. */
export class Turns {
  /** Resolves when the last caller of the key has ended its turn. */
  readonly #last = new Map<string, Promise<unknown>>();

  /** Resolves with a function that ends the turns, after all earlier callers. @throws the reason of the signal */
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

/** Resolves when `settled` does. @throws the reason of the signal */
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
