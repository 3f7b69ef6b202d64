// Nest unsubscribes from a route whose client has disconnected. A locked Observable would then release its lock, while
// a promise inside it continues. The unsubscription is therefore held back, as far out as possible:
//
// - The outermost `LockInterceptor` keeps the whole route subscribed, so that its timeouts end a source that hangs.
// - If the route has only the guard, the locked Observable itself stays subscribed to its source.
import { type ExecutionContext, HttpException } from '@nestjs/common';
import { Observable, type Observer, type Subscriber } from 'rxjs';
import { show } from '../../core/input/checks';
import { Alarm } from '../../core/runtime/alarm';
import { callerClock } from '../../core/runtime/clock';
import { manualPage } from '../../core/runtime/manual';
import { loggerOf } from '../container/logger';
import { respondsOnCompletion } from '../container/nest-metadata';
import { routeOf } from '../container/routes';
import { discardBody } from '../responses/returned-body';
import { RequestContext } from './request-context';
import { GuardedRequest } from './route-guard';

/** How long an Observable may keep its lock after a disconnect before a warning is logged, in ms. */
const SLOW_FINISH = 10_000;

const OBSERVABLES_PAGE = manualPage('guide/handlers.md#observables');

/** The locked Observables that are running for an unlocked route. */
interface RunningStreams {
  count: number;
  /** Called when the last one has closed. Set if the route waits for that. */
  onIdle?: () => void;
}

const running = new WeakMap<RequestContext, RunningStreams>();

/**
 * Checks whether the client has disconnected from a route whose locked Observables must still finish.
 * An Observable that writes the response itself might never complete, so it is cancelled.
 */
export function mustFinishStreams({ hasLeftUnanswered, execution }: RequestContext): boolean {
  return hasLeftUnanswered && execution.getType() === 'http' && respondsOnCompletion(routeOf(execution));
}

/**
 * Subscribes to an unlocked route in the request's async context.
 * After a disconnect, stays subscribed for as long as the route has locked Observables running.
 */
export function finishLockedStreams(request: RequestContext, handling: Observable<unknown>): Observable<unknown> {
  return new Observable((subscriber) => {
    const observer = forwardOrDiscard(subscriber, request.execution);
    const subscription = request.run(() => handling.subscribe(observer));

    return () => {
      const streams = running.get(request);
      const mustFinish = streams?.count && mustFinishStreams(request);
      if (!mustFinish) return subscription.unsubscribe();

      // Unsubscribe synchronously. After any delay, the route's next locked Observable may have started.
      const warning = warnIfUnfinished(request.execution);
      streams.onIdle = () => {
        warning.stop();
        subscription.unsubscribe();
      };
    };
  });
}

/**
 * Calls `stop` when the subscriber of a locked Observable unsubscribes, unless the Observable must finish.
 *
 * @param ended - settles when the Observable has ended
 */
export function stopUnlessDisconnected(subscriber: Subscriber<unknown>, ended: Promise<void>, stop: () => void): void {
  const request = RequestContext.current();
  if (request instanceof GuardedRequest) return followWithoutInterceptor(request, subscriber, ended, stop);

  subscriber.add(stop);
  if (!request || request.handler) return;

  // The subscriber closes only after the release, when the route has received the completion or the error.
  const streams = running.getOrInsert(request, { count: 0 });
  streams.count++;
  subscriber.add(() => {
    streams.count--;
    if (streams.count === 0) streams.onIdle?.();
  });
}

/**
 * Ignores Nest's unsubscription, which comes from the socket's "close" event. The application's own comes earlier,
 * from a listener on the response, or in a later tick, as from a timeout.
 */
function followWithoutInterceptor(
  request: RequestContext,
  subscriber: Subscriber<unknown>,
  ended: Promise<void>,
  stop: () => void,
): void {
  const { execution } = request;
  const isInClosingTick = request.watchClosingTick();

  subscriber.add(() => {
    if (!isInClosingTick() || !mustFinishStreams(request)) return stop();

    const warning = warnIfUnfinished(execution);
    void ended.catch((error: unknown) => logUnsentError(execution, error)).then(() => warning.stop());
  });
}

/** Forwards to the subscriber. Once it has unsubscribed, closes the unsent streams, and logs errors. */
function forwardOrDiscard(subscriber: Subscriber<unknown>, execution: ExecutionContext): Observer<unknown> {
  return {
    next: (value) => emitOrDiscard(subscriber, value),
    error: (error: unknown) => (subscriber.closed ? logUnsentError(execution, error) : subscriber.error(error)),
    complete: () => subscriber.complete(),
  };
}

/** Emits the value. If the subscriber has unsubscribed, closes the value's stream instead, because nobody sends it. */
export function emitOrDiscard(subscriber: Subscriber<unknown>, value: unknown): void {
  if (subscriber.closed) discardBody(value);
  else subscriber.next(value);
}

/** Logs a warning unless the returned alarm is stopped soon. Never releases a lock, because a write may be running. */
export function warnIfUnfinished(execution: ExecutionContext): Alarm {
  const alarm = new Alarm(callerClock).unref();
  alarm.set(SLOW_FINISH, () => {
    loggerOf('DistributedLock').warn(
      `A locked Observable of ${nameOf(execution)} keeps its lock, because it has not completed ` +
        `${SLOW_FINISH / 1_000} s after its client disconnected. If it only waits, as a long poll does, ` +
        `end it at the disconnect with takeUntil(), or give it a shorter timeout(). See ${OBSERVABLES_PAGE}.`,
    );
  });
  return alarm;
}

/** Logs the error of an Observable that has outlasted its client. No exception filter receives that error. */
export function logUnsentError(execution: ExecutionContext, error: unknown): void {
  const isClientError = error instanceof HttpException && error.getStatus() < 500;
  if (isClientError) return;

  // Leave out the error's properties. Those of an HTTP client's error contain the request's credentials.
  const cause = error instanceof Error ? String(error) : show(error);
  loggerOf('DistributedLock').error(
    `A locked Observable of ${nameOf(execution)} has failed after its client disconnected: ${cause}`,
  );
}

function nameOf(execution: ExecutionContext): string {
  return `${execution.getClass().name}.${String(routeOf(execution).property)}`;
}
