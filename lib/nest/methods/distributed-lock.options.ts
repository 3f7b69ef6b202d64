import type { Observable } from 'rxjs';
import type { LockKey } from '../../core/input/key';
import type { Duration, OrUndefined, RunOptions } from '../../core/options';

/** The argument of an `onBusy` function. */
export interface BusyInfo {
  /** The keys of the lock. */
  readonly keys: readonly string[];
  /** How long the call waited, in ms. */
  readonly waited: number;
}

/** Options of `@DistributedLock`. */
export interface DistributedLockOptions extends Omit<RunOptions, 'signal'> {
  /** The name of the `LockModule` registration to use: its `instance` option. Default: the unnamed module. */
  instance?: string;
  /**
   * The outcome of a call if another caller still holds the lock after `waitTimeout`. Default: `'throw'`.
   *
   * - `'throw'`: the call rejects with `LockTimeoutError`.
   * - `'skip'`: the call resolves with `undefined`, and `waitTimeout` defaults to 0.
   *   Use it for jobs that another instance may be running.
   * - a function: the call resolves with the function's result.
   */
  onBusy?: 'throw' | 'skip' | ((info: BusyInfo) => unknown);
  /**
   * Skips the call if a successful call with the same key was made within this period: ms, or a string such as `'12h'`.
   * A skipped call resolves with `undefined`. A duplicate call waits for the running one, up to `waitTimeout`, and
   * takes over if that one fails. Requires a single exclusive lock and a method that returns a promise. A handler
   * succeeds only if its whole request does, unless `scope` is `'method'`. `LockService.forget` resets the key.
   * Default: every call runs.
   *
   * Name the operation in the key, as in `'ship:{id}'` and `'bill:{id}'`. With `'order:{id}'` for both, the first
   * success skips the other operation, even in another service with the same store and `prefix`.
   *
   * The period starts when the successful call was made. Use the same period in all calls with one key. If the lock is
   * a lease, and a decorator above it fails, no success is recorded.
   */
  once?: Duration;
  /**
   * The extent of the lock when the method handles a request or message. Default: `'handler'`, but `'method'` for
   * `@Sse` handlers. The SQL strategies `'transaction'` and `'optimistic'` support only `'method'`, which is their
   * default. When your own code calls the method, the lock covers only the method. If the key names an entity that a
   * pipe loads, the startup fails without `scope`.
   *
   * - `'method'`: acquired after the pipes, and released when the method has settled. If the request has a timeout,
   *   use this scope. Read the data, and begin and commit the transaction, inside the method.
   * - `'handler'`: acquired after the pipes, and released when the method has settled and the interceptors
   *   have finished. If the method has returned or begun a file, or a body of unknown length, that body must end too.
   * - `'request'`: like `'handler'`, but acquired after the guards, before the interceptors and pipes.
   *   The key may use `{req.…}`, but not the method's arguments.
   */
  scope?: 'method' | 'handler' | 'request';
  /**
   * Whether the method returns a promise or an Observable. Set `'observable'` if the method returns an Observable
   * without declaring that type. Default: its declared return type, or `'promise'` if there is none.
   *
   * A lost lock fails the subscription of an Observable immediately.
   */
  returns?: 'promise' | 'observable';
}

/** Computes one or several lock keys from the method's arguments. `this` is the object whose method is called. */
export type KeyFunction<A extends unknown[]> = (this: never, ...args: A) => LockKey;

/**
 * The key of a locked method: a template such as `'order:{id}'`, an array of templates, or a function of the
 * method's arguments.
 */
export type LockedKey<A extends unknown[]> = string | readonly string[] | KeyFunction<A>;

/** A method that can be locked: it returns a promise or an Observable. */
export type LockableMethod = (
  ...args: never[]
) => PromiseLike<unknown> | Observable<unknown> | Mismatch<'declare the method async'>;

/** The value that a locked method resolves with or emits. */
type ResultOf<T extends LockableMethod> =
  ReturnType<T> extends Observable<infer V>
    ? V
    : ReturnType<T> extends PromiseLike<infer V>
      ? V extends Observable<infer W>
        ? W
        : V
      : never;

/**
 * The type that `onBusy` may return: the method's result type, or any type if that is `void` (as TypeScript allows
 * for callbacks).
 */
type Answerable<Result> = [void, Result] extends [Result, void] ? unknown : Result;

/**
 * The constraint on the type of the decorator's options. If the options are invalid, TypeScript infers this constraint
 * instead of their own type. `BusyAnswer` detects invalid options by the `Symbol.species` marker, which only this
 * constraint has.
 */
export type AnyOptions = OrUndefined<
  DistributedLockOptions & {
    /**
     * A marker that is never set. Its key is a well-known symbol, so editors do not suggest it and declaration files
     * can refer to it.
     */
    readonly [Symbol.species]?: never;
  }
>;

/**
 * The result type of a call that skips the method.
 * It is `never` if the options are invalid, to avoid a second compiler error.
 */
export type BusyAnswer<O> = typeof Symbol.species extends keyof O
  ? never
  : (O extends { once: Duration } ? undefined : never) | AnswerOf<O>;

/** The result of a call whose lock is busy, according to `onBusy`. */
type AnswerOf<O> = O extends { onBusy?: infer B }
  ? B extends 'skip'
    ? undefined
    : B extends (info: BusyInfo) => infer V
      ? Awaited<V>
      : never
  : never;

/**
 * The options `O` as written. `AnyOptions` lets editors show the documentation of each option, and the `Record` rejects
 * unknown names.
 */
export type CheckedOptions<O, Others = never> = O &
  AnyOptions &
  Record<Exclude<keyof O, keyof AnyOptions | Others>, Mismatch<'@DistributedLock has no such option'>>;

/** Appears in the compiler's error if the decorator does not match the method. */
interface Mismatch<Message extends string> {
  /** The reason. */
  readonly nestlock: Message;
}

/**
 * Checks that the key function accepts the parameters of the method, and that the result of `onBusy` fits the return
 * type of the method. Evaluates to `unknown` if both checks pass, and to a `Mismatch` otherwise.
 */
export type Fits<T extends LockableMethod, A extends unknown[], Busy> = [(...args: A) => unknown] extends [
  (...args: Parameters<T>) => unknown,
]
  ? [Busy] extends [Answerable<ResultOf<T>>]
    ? unknown
    : [Busy] extends [undefined]
      ? Mismatch<'a skipped call resolves with undefined: return nothing, or add "| undefined" to the result type'>
      : Mismatch<'onBusy returns a type that the method does not return; with "skip" or "once", that is undefined'>
  : Mismatch<'the parameters of the key function do not match those of the method'>;

/**
 * The method decorator that `DistributedLock()` returns.
 * The descriptor is optional, because `applyDecorators` requires that.
 */
export type LockDecorator<A extends unknown[], Busy> = <T extends LockableMethod>(
  target: object,
  property: string | symbol,
  descriptor?: TypedPropertyDescriptor<T> & Fits<T, A, Busy>,
) => void;
