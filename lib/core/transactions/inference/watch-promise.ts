import { nameInTraces } from '../../sections/awaiting';

/**
 * `await` bypasses the `then` method of a native promise. A watched promise gets this class as its `constructor`, so
 * that `await` calls `then`. Promises derived from the watched promise stay native.
 */
class Watched extends Promise<unknown> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }
}
nameInTraces(Watched, 'Promise');

/**
 * Returns a function that reports whether any code waits for the value of the promise.
 * `catch()` and `finally()` only pass the value on, so the promises that they return are watched instead.
 */
export function watchPromise(promise: Promise<unknown>): () => boolean {
  let isTaken = false;
  const watch = (watched: Promise<unknown>): Promise<unknown> => {
    const derive = (...handlers: Parameters<Promise<unknown>['then']>): Promise<unknown> =>
      Promise.prototype.then.apply<Promise<unknown>, typeof handlers, Promise<unknown>>(watched, handlers);
    const then: typeof derive = (...handlers) => {
      if (typeof handlers[0] !== 'function') return watch(derive(...handlers));
      isTaken = true;
      return derive(...handlers);
    };

    return Object.defineProperties(watched, {
      then: { value: then },
      finally: { value: (callback?: () => void) => watch(derive().finally(callback)) },
      constructor: { value: Watched },
    });
  };

  void watch(promise);
  return () => isTaken;
}
