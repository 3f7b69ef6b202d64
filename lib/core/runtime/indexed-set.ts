/** An item of an `IndexedSet`. */
export interface Indexed {
  /** The item's position in its set, or -1. Written only by the set. */
  setIndex: number;
}

/**
 * An unordered set for short-lived items. An item can be in one such set at a time.
 *
 * Why not a `Set`: when V8 resizes the table of a `Set` or `Map`, the old table keeps a pointer to the new one. Once an
 * old table has reached the old generation, it keeps all later tables and their items alive until a full garbage
 * collection. In a busy process, using a `Set` cost a third of the run time. With 64 concurrent keys, 15 bytes per
 * locked call reach the old generation, against 5,154 bytes with `Set` and `Map`.
 *
 * In the core and the Redis backend, use this class for each long-lived collection with an entry per locked call. Where
 * a map is necessary, keep only the lock requests that must wait in it, or rebuild it occasionally.
 */
export class IndexedSet<T extends Indexed> {
  readonly #items: T[] = [];

  get size(): number {
    return this.#items.length;
  }

  has(item: T): boolean {
    return item.setIndex >= 0 && this.#items[item.setIndex] === item; // a negative index is a slow property lookup
  }

  add(item: T): void {
    if (this.has(item)) return;
    item.setIndex = this.#items.length;
    this.#items.push(item);
  }

  /** Does nothing if the item is not in the set. */
  delete(item: T): void {
    if (!this.has(item)) return;
    const last = this.#items.pop()!;
    if (last !== item) {
      this.#items[item.setIndex] = last;
      last.setIndex = item.setIndex;
    }
    item.setIndex = -1;
  }

  clear(): void {
    for (const item of this) this.delete(item);
  }

  /** Iterates over a copy, and skips items that are deleted meanwhile. */
  *[Symbol.iterator](): Generator<T> {
    for (const item of [...this.#items]) {
      if (this.has(item)) yield item;
    }
  }
}
