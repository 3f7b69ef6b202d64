import { Readable } from 'node:stream';
import type { CallHandler, ExecutionContext } from '@nestjs/common';
import { concatMap, filter, from, fromEvent, isObservable, Observable, of, takeUntil, throwError } from 'rxjs';
import { LockLostError } from '../../core/errors';
import { setImmediate } from '../../core/runtime/clock';
import { RetainedLocks } from '../../core/sections/retained-locks';
import { currentRetained, runWithRetained } from '../../core/sections/sections';
import { type LockedMethod, lockRequest } from '../methods/locked-method';
import { isEventHandler, logUnhandled } from '../requests/log-unhandled';
import { loggerOf, warnOnce } from '../container/nest-copies';
import { isSse, RequestContext } from '../requests/request-context';
import { RequestProgress, USE_METHOD_SCOPE } from '../requests/request-progress';
import { replacedInterceptor } from '../requests/route-guard';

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
  // If the global interceptor was replaced, this one also takes its place, and therefore counts as the second-outermost.
  const replaced = replacedInterceptor(execution);
  return new Observable((subscriber) => {
    const handler = execution.getHandler();
    const warn = (problem: string): void => warnOnce(handler, `The lock of ${locks[0]!.where} ${problem}`);
    const retained = new RetainedLocks(() => warn(RELEASED_FOR_CALL));
    let isStream = locks.some(({ returns }) => returns === 'observable');
    const progress = new RequestProgress(retained, warn, () => {
      isStream = true;
      if (subscriber.closed) stop();
    });
    const outlasting = outlastingLocks(handler, locks);
    const context = new RequestContext(execution, { locks, outlasting, retained, acquired: [], progress }, !replaced);
    running.set(execution, context);
    const isOneWay = !context.hasResponse && (execution.getType() === 'ws' || isEventHandler(handler));
    // Buffer each value for one microtask. Most handlers complete within that time, and `complete()` emits the buffered values only
    // after the release. The client therefore receives its response when the lock has already been released.
    const pending: unknown[] = [];
    const emit = (values: readonly unknown[]): void => values.forEach((value) => subscriber.next(value));
    const emitPending = (): void => {
      if (pending.length > 0) progress.onStream();
      emit(pending.splice(0));
    };
    const observer = {
      next(value: unknown): void {
        progress.waitFor(value);
        if (pending.push(value) === 1) void Promise.resolve().then(emitPending);
      },
      complete(): void {
        context.end();
        const values = pending.splice(0);
        const respond = (): void => {
          emit(values);
          subscriber.complete();
        };
        progress.end(!context.hasErrorStatus, values.at(-1)).then(respond, (loss: unknown) => subscriber.error(loss));
      },
      error(error: unknown): void {
        context.cancel();
        emit(pending.splice(0));
        progress.onError();
        logUnhandled(error, execution, subscriber.closed);
        const fail = (): void => subscriber.error(error); // a LockLostError never replaces the application's error
        progress.end(false).then(fail, fail);
      },
    };
    const handle = (): Observable<unknown> =>
      locks.some(({ scope }) => scope === 'request')
        ? from(pausingCall(execution, lockRequest(locks, replaced ?? interceptor))).pipe(
            concatMap((busy) => (busy ? of(busy.answer) : next.handle().pipe(takeUntil(leftEarly(context))))),
          )
        : next.handle();
    const handling = context.run(() => runWithRetained(retained, () => handle().subscribe(observer)));
    const stop = (): void => {
      context.cancel();
      if (running.get(execution) === context) running.delete(execution); // reduces the work of the garbage collector
      if (progress.isEnding) return;
      if (isOneWay && !progress.hasStarted) loggerOf('DistributedLock').warn(`${locks[0]!.where} ${CANCELLED}`);
      progress.isCommitting = false; // makes the inner `LockInterceptor`s unsubscribe too
      handling.unsubscribe();
      progress.end(false).catch(() => undefined); // a lost lock is logged where the loss is detected
    };
    // If Nest unsubscribes, finish a commit, and a message that its sender will not repeat. Stop a stream, which might never finish.
    return () => (!isStream && !progress.isEnding && (isOneWay || progress.isCommitting) ? undefined : stop());
  });
}

/** Fails if the client disconnects before the method starts. An interceptor that reads a cancelled upload may never finish. */
function leftEarly({ goneSignal, handler }: RequestContext): Observable<unknown> {
  const gone: Observable<unknown> = goneSignal.aborted ? of(true) : fromEvent(goneSignal, 'abort');
  return gone.pipe(
    filter(() => !handler!.progress!.hasStarted && handler!.acquired.length > 0),
    concatMap(() => throwError(() => goneSignal.reason as unknown)),
  );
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

/** Passes the handler's result to the outer interceptors, or an error if the lock no longer protects their commit. */
function forwardResult(outer: RequestContext, next: CallHandler): Observable<unknown> {
  const { outlasting, retained, progress } = outer.handler!;
  return new Observable((subscriber) => {
    // Create a child context for each subscription, so that an interceptor that unsubscribes cancels only that subscription's wait for
    // the lock. Only the second-outermost `LockInterceptor` creates the child; the ones further inside reuse it.
    const context = outer.isOutermost ? outer.createInner() : undefined;
    let hasInnerEnded = false;
    const failIfLate = (result?: unknown): void => {
      if (!retained.hasEnded || !retained.isRequested || subscriber.closed) return;
      warnOnce(outer.execution.getHandler(), `The lock of ${outlasting[0]!.where} ${LATE_RESULT}`);
      subscriber.error(new LockLostError(retained.key ?? '', { reason: 'released', result }));
    };
    const observer = {
      next(value: unknown): void {
        hasInnerEnded = progress?.isCommitting === true;
        progress?.waitFor(value);
        if (subscriber.closed) handling.unsubscribe();
        failIfLate(value);
        // Values are emitted inside the method's critical section. Restore the request's async context, so that interceptors can share the
        // request's locks.
        runWithRetained(retained, () => subscriber.next(value));
      },
      error(error: unknown): void {
        hasInnerEnded = true;
        progress?.onError();
        subscriber.error(error);
      },
      complete(): void {
        hasInnerEnded = true;
        context?.end();
        failIfLate();
        subscriber.complete();
        progress?.onResult();
      },
    };
    const handling = (context ?? outer).run(() => runWithRetained(retained, () => next.handle().subscribe(observer)));
    return () => {
      context?.cancel();
      if (hasInnerEnded || !progress?.isCommitting) return handling.unsubscribe();
      // An outer timeout has fired during the commit, which can no longer be prevented. Keep the lock until the commit has finished.
      progress.isAbandoned = true;
      progress.waitFor(new Promise((resolve) => handling.add(() => resolve(undefined))));
    };
  });
}

const RELEASED_FOR_CALL =
  'was released before its interceptors had finished, so it did not protect their commit: an interceptor or pipe needs the same key for ' +
  `acquire(), for "minHold", or in a stronger mode. Use run() there, which borrows the lock. ${USE_METHOD_SCOPE}`;

const LATE_RESULT =
  'was released before its interceptors had finished, for example after a timeout. They received a LockLostError, so that they roll ' +
  `back. ${USE_METHOD_SCOPE}`;

const CANCELLED =
  'did not handle a message, because its sender disconnected, which cancels an Observable. To handle every message, return a promise.';
