import type { ArgumentsHost, ExecutionContext } from '@nestjs/common';
import { LockError, LockShutdownError, LockUnavailableError } from '../../core/errors';
import { manualPage } from '../../core/runtime/manual';
import { loggerOf, warnOnce } from '../container/logger';
import { metadataOf } from '../container/nest-metadata';
import { logOutage } from './log-outage';

/** An `ExecutionContext`, except in a filter. */
type Host = ArgumentsHost & Partial<ExecutionContext>;

/** The errors that an interceptor has logged, so that `LockExceptionFilter` does not log them again. */
const logged = new WeakSet<object>();

/** Checks whether the handler has `@EventPattern`. */
export function isEventHandler(handler: object): boolean {
  return metadataOf(handler, 'handlerType') === 2;
}

/**
 * Logs a call that failed because the store was unavailable, or a message that failed because its lock was busy.
 * Nest logs the other lock errors, which no filter catches.
 *
 * @param source - the interceptor or filter that calls this function
 * @param isLost - whether no client receives the error. Default: whether the message is, or may be, an event
 */
export function logUnhandled(error: unknown, host: Host, source: object, isLost?: boolean): void {
  const type = host.getType();
  const handler = host.getHandler?.();
  if (!(error instanceof LockError && 'status' in error)) return;
  if (!handler && logged.has(error)) return;

  const isMessage = type === 'rpc' || type === 'ws';
  const isOutage = error instanceof LockUnavailableError || error instanceof LockShutdownError;
  if (!isMessage && !isOutage) return;
  logged.add(error);

  const where = handler ? `${host.getClass!().name}.${handler.name}` : 'A handler';
  const what = isMessage ? `did not handle a message (lock ${JSON.stringify(error.key)})` : `failed with ${error.code}`;
  const text = `${where} ${what}. ${error.message}`;

  const mayBeLost = isMessage && (isLost || mayBeEvent(type, handler));
  if (mayBeLost) {
    loggerOf('DistributedLock').error(text + REMEDY);
  } else if (isOutage) {
    logOutage(source, error.message, text);
  } else {
    loggerOf('DistributedLock').warn(text);
  }

  if (handler) warnIfUnacknowledged(host as ExecutionContext);
}

/** Checks whether a message is an event. A filter does not know the handler, so there any RPC message may be one. */
function mayBeEvent(type: string, handler: object | undefined): boolean {
  return handler ? isEventHandler(handler) : type === 'rpc';
}

const MESSAGES_PAGE = manualPage('guide/messages.md');

const REMEDY = ` The message is lost unless it is delivered again. To retry it, see ${MESSAGES_PAGE}.`;

/**
 * Warns once per handler that a RabbitMQ message may never be acknowledged.
 * The context does not say whether `noAck` is set.
 */
export function warnIfUnacknowledged(execution: ExecutionContext): void {
  const isRabbitMq = execution.getType() === 'rpc' && 'getChannelRef' in Object(execution.getArgByIndex(1));
  if (!isRabbitMq) return;

  warnOnce(
    execution.getHandler(),
    `${execution.getClass().name}.${execution.getHandler().name} could not acknowledge a RabbitMQ message, ` +
      'because of a lock or "once". With noAck: false, the consumer stops after "prefetchCount" such messages. ' +
      'Lock in a service that the handler calls, and call ack() or nack() in the handler, also after an error. ' +
      "Begin and commit any transaction inside the service's locked method, not in an interceptor.",
  );
}
