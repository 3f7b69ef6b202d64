import { AsyncLocalStorage } from 'node:async_hooks';
import { inAllCopies } from '../runtime/copies';

/** All async contexts of nestlock. */
const own = inAllCopies('contexts', () => new Set<AsyncLocalStorage<unknown>>());

/** An async context that all copies of nestlock share. Give it another name when its type changes. */
export function contextOf<T>(name: string): AsyncLocalStorage<T> {
  const storage = inAllCopies(name, () => new AsyncLocalStorage<T>());
  own.add(storage);
  return storage;
}

/**
 * An async context that can be entered from others: the one in which the object was created. `AsyncResource.bind` would not leave the
 * contexts of `cls-hooked`, which follow async resources: but a reaction to a promise runs where `then` was called.
 */
export class HomeContext {
  #calls: (() => void)[] = [];
  #wake!: () => void;

  constructor() {
    this.#listen();
  }

  /** Runs the function there. */
  run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#calls.push(() => void (async () => work())().then(resolve, reject));
      this.#wake();
    });
  }

  /** Runs the function there, but with the sections and the request around the call. */
  runInside<T>(work: () => T | PromiseLike<T>): Promise<T> {
    let inside = work;
    for (const storage of own) {
      const store = storage.getStore();
      const next = inside;
      if (store !== undefined) inside = () => storage.run(store, next);
    }
    return this.run(inside);
  }

  #listen(): void {
    void new Promise<void>((resolve) => (this.#wake = resolve)).then(() => {
      const calls = this.#calls;
      this.#calls = [];
      this.#listen();
      for (const call of calls) call();
    });
  }
}

/** Where nestlock was loaded, so outside all requests and transactions. */
export const home = new HomeContext();
