/** An item of a `LinkedList`. Only the list writes these properties. */
export interface Linked<T> {
  previous: T | undefined;
  next: T | undefined;
}

/**
 * A FIFO queue whose operations take constant time, including removal from the middle. An item can be in one list at a
 * time. A `Set` is unsuitable: to find its first item, V8 skips all items that were deleted before it.
 */
export class LinkedList<T extends Linked<T>> {
  first: T | undefined;
  last: T | undefined;
  size = 0;

  has(item: T): boolean {
    return item.previous !== undefined || item === this.first;
  }

  add(item: T): void {
    item.previous = this.last;
    if (this.last) this.last.next = item;
    else this.first = item;
    this.last = item;
    this.size++;
  }

  /** Does nothing if the item is not in the list. */
  delete(item: T): void {
    if (!this.has(item)) return;

    const { previous, next } = item;
    if (previous) previous.next = next;
    else this.first = next;
    if (next) next.previous = previous;
    else this.last = previous;

    item.next = undefined;
    item.previous = undefined;
    this.size--;
  }

  toArray(): T[] {
    const items: T[] = [];
    for (let item = this.first; item; item = item.next) items.push(item);
    return items;
  }
}
