/** Called once: when the watched node has an event, or with an error if no event can arrive. */
export type WatchCallback = (error?: Error) => void;

/** The callbacks for watched nodes, by path. */
export class Watches {
  readonly #callbacks = new Map<string, Set<WatchCallback>>();

  /** @param setWatch - sets a watch on the server */
  constructor(private readonly setWatch: (path: string) => Promise<void>) {}

  /**
   * Adds a callback, and sets a watch on the server unless the node already has a callback.
   * Returns an unsubscribe function.
   */
  watch(path: string, callback: WatchCallback): () => void {
    const isWatched = this.#callbacks.has(path);
    const stop = this.listen(path, callback);
    if (!isWatched) this.setWatch(path).catch((error: Error) => this.notify(path, error));
    return stop;
  }

  /** Adds a callback for a node that is already watched on the server. Returns a function that removes the callback. */
  listen(path: string, callback: WatchCallback): () => void {
    const callbacks = this.#callbacks.getOrInsertComputed(path, () => new Set());
    callbacks.add(callback);

    return () => {
      const wasListening = callbacks.delete(callback);
      const wasLast = wasListening && callbacks.size === 0;
      if (wasLast && this.#callbacks.get(path) === callbacks) this.#callbacks.delete(path);
    };
  }

  notify(path: string, error?: Error): void {
    const callbacks = this.#callbacks.get(path);
    this.#callbacks.delete(path);
    callbacks?.forEach((callback) => callback(error));
  }

  notifyAll(error: Error): void {
    for (const path of [...this.#callbacks.keys()]) this.notify(path, error);
  }
}
