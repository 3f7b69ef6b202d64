// The warnings about the locks of a handler, whose interceptors finish too late or too early.
import type { ExecutionContext } from '@nestjs/common';
import { Alarm } from '../../core/runtime/alarm';
import { callerClock, systemClock } from '../../core/runtime/clock';
import { manualPage } from '../../core/runtime/manual';
import { loggerOf, warnOnce } from '../container/logger';

/**
 * If a request fails while it waits, an interceptor that has delayed a release for this many ms is reported as a
 * possible cause.
 */
const SLOW_INTERCEPTORS = 500;

/** How long interceptors may keep a lock after a timeout or disconnect before a warning is logged, in ms. */
const STUCK_INTERCEPTORS = 10_000;

export const USE_METHOD_SCOPE =
  "If no interceptor commits, and no interceptor or pipe reads or writes the locked data, set scope: 'method'.";

export const NOT_RECORDED =
  'has not recorded "once", because the request failed or timed out ' +
  `before the method returned. ${USE_METHOD_SCOPE}`;

const SLOW_RELEASE =
  'was kept for slow interceptors while a waiting request failed. ' +
  'If waiting requests hold all connections of a pool that those interceptors need, they deadlock. ' +
  "Set scope: 'request', so that requests wait before they begin a transaction: " +
  `see ${manualPage('guide/handlers.md#scope')}. ${USE_METHOD_SCOPE}`;

const CANCELLED =
  'did not handle a message, because its sender disconnected, which cancels an Observable. ' +
  'To handle every message, return a promise.';

export const LATE_RESULT =
  'was released before its interceptors had finished, for example after a timeout. ' +
  'Interceptors that still await the result received a LockLostError, so that they roll back. ' +
  'With a timeout, begin and commit the transaction inside the locked method, not in an interceptor. ' +
  USE_METHOD_SCOPE;

export const EARLY =
  'does not cover its interceptors, because the request succeeded before the method returned. ' + USE_METHOD_SCOPE;

/** A request of a locked handler. */
interface Request {
  readonly execution: ExecutionContext;
  /** The handler's name. */
  readonly where: string;
}

/**
 * The requests whose method has returned, but whose interceptors are still running, with the time of that return.
 * Oldest first.
 */
export const committing = new Map<Request, number>();

/** Logs a problem once for each handler. */
export function warnAboutLock(execution: ExecutionContext, where: string, problem: string): void {
  warnOnce(execution.getHandler(), `The lock of ${where} ${problem}`);
}

/** Reports slow interceptors as a possible cause. Call it when a request has failed before its method has started. */
export function warnOfSlowRelease(): void {
  const [oldest] = committing;
  if (!oldest) return;

  const [{ execution, where }, since] = oldest;
  if (systemClock.now() - since >= SLOW_INTERCEPTORS) warnAboutLock(execution, where, SLOW_RELEASE);
}

/** Logs a warning unless the alarm is stopped soon. The lock stays held, because a commit may be in progress. */
export function warnIfStuck(where: string, key: string | undefined): Alarm {
  const alarm = new Alarm(callerClock).unref();
  alarm.set(STUCK_INTERCEPTORS, () => {
    loggerOf('DistributedLock').warn(
      `An interceptor of ${where} has not finished ${STUCK_INTERCEPTORS / 1_000} s after a ` +
        `timeout or disconnect. A commit may be in progress, so the lock ${JSON.stringify(key)} ` +
        `is kept until the interceptor finishes, unless "maxHold" limits that time. ${USE_METHOD_SCOPE}`,
    );
  });
  return alarm;
}

export function warnOfLostMessage(where: string): void {
  loggerOf('DistributedLock').warn(`${where} ${CANCELLED}`);
}
