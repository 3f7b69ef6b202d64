// The options with which a call may skip its method: `once` and `onBusy`.
import { LockShutdownError, LockTimeoutError, LockTransactionError } from '../../core/errors';
import { checkKeys } from '../../core/input/key';
import { loggerOf } from '../container/logger';
import { rethrowsErrors } from './triggers';
import type { MethodCall } from './locked-method';
import { logAlreadyDone, logSkipped, logSkippedBecause } from './log-skipped';

/** Runs one call of a method with `once`, unless it was done before. @throws the errors of `LockService.once` */
export async function runOnce(call: MethodCall): Promise<unknown> {
  const { method, locks, key } = call;
  const { ran, result } = await call.runner.once(call, method.once!);
  if (!ran) logAlreadyDone(method, String(key), locks);
  return result;
}

/**
 * Returns the result of a call that did not get its lock, according to `onBusy`.
 *
 * @throws the error, if the call may not be skipped
 */
export function answerRefusal(call: MethodCall, error: unknown): unknown {
  const { method, self, locks, key, request, trigger, onBusy } = call;
  const { where, property, once, job } = method;
  const maySkip = !request && (once !== undefined || onBusy === 'skip');

  // Leave a scheduled job to another process. Throwing would log an error on every deployment.
  const isJobAtShutdown = maySkip && error instanceof LockShutdownError && (job || trigger === 'schedule');
  if (isJobAtShutdown) {
    logSkippedBecause(where, 'the application is shutting down');
    return undefined;
  }

  // Nothing awaits a listener that has waited for its sender's commit, so each rollback would terminate the process.
  if (error instanceof LockTransactionError && rethrowsErrors(self, property)) {
    loggerOf('DistributedLock').error(`${where} has not handled an event. ${error.message}`);
    return undefined;
  }

  if (!(error instanceof LockTimeoutError) || onBusy === 'throw') throw error;
  if (onBusy !== 'skip') return onBusy({ keys: checkKeys(key), waited: error.waited });

  void logSkipped(where, error.key, locks);
  return undefined;
}
