import { Readable } from 'node:stream';
import type { CallHandler, ExecutionContext } from '@nestjs/common';
import { concatMap, from, isObservable, Observable, of } from 'rxjs';
import { setImmediate } from '../core/runtime/clock';
import { RetainedLocks } from '../core/sections/retained-locks';
import { currentRetained, runWithRetained } from '../core/sections/sections';
import { type LockedMethod, lockRequest } from './locked-method';
import { loggerOf } from './nest-copies';
import { isSse, RequestContext } from './request-context';

/**
 * Returns the locks that stay held until the interceptors have finished. By default, an `@Sse` handler has none, because its interceptors
 * have no transaction to commit after the event stream, and may keep the stream open for ever.
 */
export function outlastingLocks(handler: object, locks: readonly LockedMethod[]): readonly LockedMethod[] {
  return locks.filter(({ scope }) => (scope ? scope !== 'method' : !isSse(handler)));
}

/** The outermost `RequestContext` of each running handler. Needed if an interceptor defers `next.handle()` and loses the async context. */
const running = new WeakMap<ExecutionContext, RequestContext>();

/** Intercepts a locked handler. The outermost `LockInterceptor` holds the locks, and the inner ones forward the result. */
export function interceptLocked(
  interceptor: object,
  execution: ExecutionContext,
  locks: readonly LockedMethod[],
  next: CallHandler,
): Observable<unknown> {
  const current = RequestContext.current();
  if (current?.handler && isSameRequest(current, execution)) return forwardResult(current, next);
  const outermost = running.get(execution);
  if (outermost?.handler!.retained.hasEnded === false) return forwardResult(outermost, next);
  return holdLocks(interceptor, execution, locks, next);
}

/** Checks whether an outer `LockInterceptor` handles the same request. Nest may pass each interceptor a different `ExecutionContext`. */
function isSameRequest({ execution: outer, handler }: RequestContext, inner: ExecutionContext): boolean {
  if (outer === inner) return true;
  if (currentRetained() !== handler!.retained || outer.getHandler() !== inner.getHandler()) return false;
  return outer.getArgs<unknown[]>().every((arg, index) => arg === inner.getArgByIndex(index));
}

/** Runs the handler, and releases its locks when all other interceptors have finished. */
function holdLocks(
  interceptor: object,
  execution: ExecutionContext,
  locks: readonly LockedMethod[],
  next: CallHandler,
): Observable<unknown> {
  return new Observable((subscriber) => {
    const outlasting = outlastingLocks(execution.getHandler(), locks);
    const retained = new RetainedLocks(() => warnOnce(outlasting[0]!, RELEASED_FOR_CALL));
    const context = new RequestContext(execution, { locks, outlasting, retained, acquired: [] });
    running.set(execution, context);
    // Buffer each value for one microtask. Most handlers complete within that time, and `complete()` emits the buffered values only
    // after the release. The client therefore receives its response when the lock has already been released.
    const pending: unknown[] = [];
    const emit = (values: readonly unknown[]): void => values.forEach((value) => subscriber.next(value));
    const observer = {
      next(value: unknown): void {
        if (pending.push(value) === 1) void Promise.resolve().then(() => emit(pending.splice(0)));
      },
      complete(): void {
        context.end();
        const values = pending.splice(0);
        const respond = (): void => {
          emit(values);
          subscriber.complete();
        };
        retained.release(values.at(-1)).then(respond, (loss: unknown) => subscriber.error(loss));
      },
      error(error: unknown): void {
        context.cancel();
        emit(pending.splice(0));
        const fail = (): void => subscriber.error(error); // a LockLostError never replaces the application's error
        retained.release().then(fail, fail);
      },
    };
    const handle = (): Observable<unknown> =>
      locks.some(({ scope }) => scope === 'request')
        ? from(pausingCall(execution, lockRequest(locks, interceptor))).pipe(
            concatMap((busy) => (busy ? of(busy.answer) : next.handle())),
          )
        : next.handle();
    const handling = context.run(() => runWithRetained(retained, () => handle().subscribe(observer)));
    return () => {
      context.cancel();
      handling.unsubscribe();
      if (running.get(execution) === context) running.delete(execution); // reduces the work of the garbage collector
      if (!retained.hasEnded) retained.release().catch(() => undefined); // a lost lock is logged where the loss is detected
    };
  });
}

/**
 * Pauses a gRPC client stream while waiting for the lock, since Nest 11 drops the messages if the client finishes before the handler runs.
 * Resumes the stream after Nest has replayed its buffered messages, which Nest does in a `setImmediate` callback.
 */
function pausingCall<T>(execution: ExecutionContext, waiting: Promise<T>): Promise<T> {
  const [messages, , call] = execution.getArgs<unknown[]>();
  if (!isObservable(messages) || !(call instanceof Readable)) return waiting;
  call.pause();
  return waiting.finally(() => setImmediate(() => setImmediate(() => call.resume())));
}

/** Passes the handler's result to the outer interceptors. */
function forwardResult(outer: RequestContext, next: CallHandler): Observable<unknown> {
  const { outlasting, retained } = outer.handler!;
  return new Observable((subscriber) => {
    // Create a child context for each subscription, so that an interceptor that unsubscribes cancels only that subscription's wait for
    // the lock. Only the second-outermost `LockInterceptor` creates the child; the ones further inside reuse it.
    const context = outer.isOutermost ? outer.createInner() : undefined;
    const observer = {
      next(value: unknown): void {
        if (retained.hasEnded && retained.isRequested) warnOnce(outlasting[0]!, RELEASED_AFTER_END);
        // Values are emitted inside the method's critical section. Restore the request's async context, so that interceptors can share the
        // request's locks.
        runWithRetained(retained, () => subscriber.next(value));
      },
      error: (error: unknown) => subscriber.error(error),
      complete(): void {
        context?.end();
        subscriber.complete();
      },
    };
    const handling = (context ?? outer).run(() => runWithRetained(retained, () => next.handle().subscribe(observer)));
    return () => {
      context?.cancel();
      handling.unsubscribe();
    };
  });
}

const RELEASED_FOR_CALL =
  'an interceptor or pipe needs the same key for acquire(), for "minHold", or in a stronger mode. Use run() there, which borrows the lock';

const RELEASED_AFTER_END =
  'the request had already ended, for example with a timeout. Put the timeout interceptor inside the interceptor that commits';

const warned = new WeakMap<object, Set<string>>();

function warnOnce(locked: { readonly where: string }, reason: string): void {
  const reasons = warned.get(locked) ?? new Set();
  if (reasons.has(reason)) return;
  warned.set(locked, reasons.add(reason));
  loggerOf('DistributedLock').warn(
    `The lock of ${locked.where} was released before its interceptors had finished, so it did not protect their commit: ${reason}. ` +
      "If no interceptor needs the lock, set scope: 'method'.",
  );
}
