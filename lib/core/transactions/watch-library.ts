// A library begins its transactions with one public method that takes a callback. nestlock wraps that method on the
// library's object. A program that never locks inside a transaction must not notice the wrapper.
import { inAllCopies } from '../runtime/copies';
import { nextTurn } from '../runtime/next-turn';
import { recordJoin } from './joins';
import { type TransactionLibrary, WatchedTransaction } from './watched-transactions';

type Method = (...args: unknown[]) => unknown;

const owners = inAllCopies('transaction owners', () => new WeakSet<object>());

/** Wraps the method `name` of `owner`, unless it is already wrapped. */
export function watchLibrary(owner: object, name: string, library: TransactionLibrary): void {
  const original: unknown = Reflect.get(owner, name);
  if (typeof original !== 'function' || owners.has(owner)) return;
  owners.add(owner);

  // An inherited method is looked up for each call, because a test or a tracer may replace it later.
  const source = Object.hasOwn(owner, name) ? { [name]: original } : (Object.getPrototypeOf(owner) as object);

  const apply = (target: Method, self: unknown, args: unknown[]): unknown => {
    const method = Reflect.get(source, name) as Method;
    const index = args.findLastIndex((arg) => typeof arg === 'function');
    const kind = index === -1 ? undefined : library.begins(args);
    if (!kind) return method.apply(self, args);

    if (kind === 'join') {
      const repeat = (callback: Method): unknown => apply(target, self, args.with(index, callback));
      return recordJoin(library, repeat, () => method.apply(self, args));
    }

    const begin = (callback: Method): unknown => method.apply(self, args.with(index, callback));
    return beginWatched(library, kind === 'savepoint', begin, args[index] as Method);
  };

  // A Proxy keeps the name and the properties of a function, such as those of a test's spy.
  const value = new Proxy(original as Method, { apply });
  Reflect.defineProperty(owner, name, { value, writable: true, configurable: true });
}

/** Begins a transaction or savepoint, and returns the result of the library. */
function beginWatched(
  library: TransactionLibrary,
  isSavepoint: boolean,
  begin: (callback: Method) => unknown,
  callback: Method,
): Promise<unknown> {
  const leave = library.prepareLeave?.();
  let attempt: WatchedTransaction | undefined;

  // MongoDB's driver calls the callback again after a conflict.
  const runAttempt = (work: Method, self: unknown, args: unknown[]): Promise<unknown> => {
    attempt?.end('repeated');
    attempt = new WatchedTransaction(library, library.clientOf(args), isSavepoint, leave);
    return attempt.run(() => work.apply(self, args));
  };

  const awaitEnd = async (result: unknown): Promise<unknown> => {
    try {
      const value = await result;
      attempt?.end('returned');
      return value;
    } catch (error) {
      attempt?.end('threw');
      throw error;
    } finally {
      // Lets the waiting calls queue for their locks before the next call of the transaction's caller.
      if (attempt?.mayHaveWaiters) await nextTurn();
    }
  };

  return awaitEnd(begin(new Proxy(callback, { apply: runAttempt })));
}
