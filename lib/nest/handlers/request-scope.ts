// Implements `scope: 'request'`, with which the outermost `LockInterceptor` acquires a lock before the other
// interceptors and the pipes.
import { Readable } from 'node:stream';
import type { CallHandler, ExecutionContext } from '@nestjs/common';
import { concatMap, filter, from, fromEvent, isObservable, type Observable, of, takeUntil, throwError } from 'rxjs';
import { setImmediate } from '../../core/runtime/clock';
import { coreOf } from '../../core/service-core';
import { locksOf } from '../container/lock-service-ref';
import type { LockedMethod } from '../methods/locked-method';
import { runLocked } from '../methods/run-locked';
import type { LockedRequest } from './locked-request';

/** Acquires the locks, and then calls the handler. If a lock is busy, emits the result of `onBusy` instead. */
export function lockThenHandle(
  request: LockedRequest,
  locks: readonly LockedMethod[],
  next: CallHandler,
): Observable<unknown> {
  const locking = pausingCall(request.context.execution, lockRequest(request, locks));
  return from(locking).pipe(
    concatMap((busy) => {
      if (busy) return of(busy.answer);
      return next.handle().pipe(takeUntil(leftEarly(request)));
    }),
  );
}

/** Acquires the locks with `scope: 'request'`. If a lock is busy, resolves with the result of `onBusy`. */
async function lockRequest(
  request: LockedRequest,
  locks: readonly LockedMethod[],
): Promise<{ answer: unknown } | undefined> {
  const self = request.interceptor;
  const { acquired } = request.context.handler!;

  for (const method of locks) {
    if (!method.requestKeyOf) continue;

    const core = coreOf(locksOf(self, method.where, method.instance));
    if (!core?.canRetain) continue; // mocks ignore `scope`

    const countBefore = acquired.length;
    const answer = await runLocked(method, { self, args: [], isAcquireOnly: true }, (lock) => acquired.push(lock!));
    const wasBusy = acquired.length === countBefore;
    if (wasBusy) return { answer };
  }
  return undefined;
}

/**
 * Fails if the client disconnects before the method starts.
 * An interceptor that reads a cancelled upload may never finish.
 */
function leftEarly(request: LockedRequest): Observable<unknown> {
  const { goneSignal, handler } = request.context;
  const gone: Observable<unknown> = goneSignal.aborted ? of(true) : fromEvent(goneSignal, 'abort');
  return gone.pipe(
    filter(() => !request.hasStarted && handler!.acquired.length > 0),
    concatMap(() => throwError(() => goneSignal.reason as unknown)),
  );
}

/**
 * Pauses a gRPC client stream while waiting for the lock, since Nest 11 drops the messages if the client finishes
 * before the handler runs. Resumes the stream after Nest has replayed its buffered messages, which Nest does in a
 * `setImmediate` callback.
 */
function pausingCall<T>(execution: ExecutionContext, waiting: Promise<T>): Promise<T> {
  const [messages, , call] = execution.getArgs<unknown[]>();
  if (!isObservable(messages) || !(call instanceof Readable)) return waiting;

  call.pause();
  return waiting.finally(() => setImmediate(() => setImmediate(() => call.resume())));
}
