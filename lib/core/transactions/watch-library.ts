// A library begins its transactions with one public method that takes a callback. nestlock wraps that method on the
// library's object. A program that never locks inside a transaction must not notice the wrapper.
import { inAllCopies } from '../runtime/copies';
import { nextIteration } from '../runtime/next-iteration';
import { recordJoin } from './joins';
import { type Leave, type TransactionLibrary, WatchedTransaction } from './watched-transactions';

type Method = (...args: unknown[]) => unknown;
type Methods = Record<string, Method>;

const owners = inAllCopies('transaction owners', () => new WeakSet<object>());

/** Wraps the method `name` of `owner`, unless it is already wrapped. */
export function watchLibrary(owner: object, name: string, library: TransactionLibrary): void {
  const original: unknown = Reflect.get(owner, name);
  if (typeof original !== 'function' || owners.has(owner)) return;
  owners.add(owner);

  // An inherited method is looked up for each call, because a test or a tracer may replace it later.
  const source = (Object.hasOwn(owner, name) ? { [name]: original } : Object.getPrototypeOf(owner)) as Methods;

  function wrapper(this: unknown, ...args: unknown[]): unknown {
    const method = source[name]!;
    const index = args.findLastIndex(isFunction);
    const kind = index === -1 ? undefined : library.begins(args);
    if (!kind) return method.apply(this, args);

    if (kind === 'join') {
      const repeat = (callback: Method): unknown => wrapper.apply(this, args.with(index, callback));
      return recordJoin(library, repeat, () => method.apply(this, args));
    }

    const attempts = new Attempts(library, kind === 'savepoint');
    args[index] = new Proxy(args[index] as Method, attempts);
    return attempts.awaitEnd(method.apply(this, args));
  }

  // The wrapper inherits the properties of the method, such as those of a test's spy. A Proxy would be slower.
  Object.setPrototypeOf(wrapper, original);
  Reflect.defineProperty(owner, name, { value: wrapper, writable: true, configurable: true });
}

function isFunction(value: unknown): boolean {
  return typeof value === 'function';
}

/** The attempts of one transaction or savepoint. MongoDB's driver calls the callback again after a conflict. */
class Attempts implements ProxyHandler<Method> {
  readonly #leave: Leave | undefined;
  #last: WatchedTransaction | undefined;

  constructor(
    private readonly library: TransactionLibrary,
    private readonly isSavepoint: boolean,
  ) {
    this.#leave = library.prepareLeave?.();
  }

  /** Runs an attempt. This makes the object a Proxy handler for the callback, which thus keeps its name. */
  apply(callback: Method, _self: unknown, args: unknown[]): Promise<unknown> {
    const { library, isSavepoint } = this;
    this.#last?.end('repeated');
    this.#last = new WatchedTransaction(library, library.clientOf(args), isSavepoint, this.#leave);
    return this.#last.run(callback, args);
  }

  /** Waits for the commit or rollback, and returns the result of the library. */
  async awaitEnd(result: unknown): Promise<unknown> {
    try {
      const value = await result;
      this.#last?.end('returned');
      return value;
    } catch (error) {
      this.#last?.end('threw');
      throw error;
    } finally {
      // Lets the waiting calls queue for their locks before the next call of the transaction's caller.
      if (this.#last?.mayHaveWaiters) await nextIteration();
    }
  }
}
