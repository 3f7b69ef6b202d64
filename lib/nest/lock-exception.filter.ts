import type { ArgumentsHost, ExceptionFilter } from '@nestjs/common';
import { Catch, Inject, Injectable, Optional } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { throwError } from 'rxjs';
import { LockConflictError, LockShutdownError, LockTimeoutError, LockUnavailableError } from '../core/errors';
import { logUnhandled } from './requests/log-unhandled';

/** Errors after which the client can retry. */
type TemporaryError = LockTimeoutError | LockUnavailableError | LockConflictError | LockShutdownError;

/** The messages that are sent to clients, by error code. `error.message` is not sent, since it is meant for logs. */
const MESSAGES: Record<string, string> = {
  LOCK_TIMEOUT: 'The resource is busy. Try again later.',
  LOCK_UNAVAILABLE: 'The service is temporarily unavailable. Try again later.',
  LOCK_CONFLICT: 'The resource was changed meanwhile. Try again.',
  LOCK_NOT_READY: 'The service is restarting. Try again later.',
};

/** The value of the `Retry-After` header, in seconds. */
const RETRY_AFTER = '1';

/**
 * Maps lock errors to responses: `LockTimeoutError` (423, or `busyStatus`), `LockConflictError` (409),
 * `LockUnavailableError` and `LockShutdownError` (503). The response has a `Retry-After` header and does not contain
 * the key. A GraphQL client receives the same message, and `extensions.code`. Other errors are not caught. Logs the
 * cause of a 503, at a bounded rate, and each message that is lost.
 *
 * `LockModule` registers this filter globally unless `exceptionFilter` is `false`. Nest does not apply global
 * filters to gateways or to the message handlers of hybrid applications: put `@UseFilters(LockExceptionFilter)` on
 * those classes.
 */
@Injectable()
@Catch(LockTimeoutError, LockUnavailableError, LockConflictError, LockShutdownError)
export class LockExceptionFilter implements ExceptionFilter<TemporaryError> {
  constructor(@Optional() @Inject(HttpAdapterHost) private readonly adapterHost?: HttpAdapterHost) {}

  catch(error: TemporaryError, host: ArgumentsHost): unknown {
    const type: string = host.getType();
    const message = MESSAGES[error.code];
    logUnhandled(error, host, this);

    if (type === 'http') return this.answerHttp(error, host, message);
    const answer = { status: 'error', code: error.code, message };
    if (type === 'rpc') return throwError(() => answer);
    if (type === 'ws') return emit(host.switchToWs().getClient(), answer);
    throw type === 'graphql' ? forGraphql(error, message) : error;
  }

  private answerHttp(error: TemporaryError, host: ArgumentsHost, message: string | undefined): void {
    const adapter = this.adapterHost?.httpAdapter;
    if (!adapter) throw error;

    const response: unknown = host.switchToHttp().getResponse();
    if (adapter.isHeadersSent(response)) {
      adapter.end(response);
      return;
    }

    adapter.setHeader(response, 'Retry-After', RETRY_AFTER);
    adapter.reply(response, { statusCode: error.status, code: error.code, message }, error.status);
  }
}

/**
 * Copies the error with its class and properties, since GraphQL servers send `message`, `extensions` and sometimes
 * `stack` to clients.
 */
function forGraphql(cause: TemporaryError, message: string | undefined): Error {
  const error = new Error(message, { cause });
  Object.setPrototypeOf(error, Object.getPrototypeOf(cause) as object);
  return Object.assign(error, cause, { extensions: { code: cause.code } });
}

interface WsClient {
  readonly readyState?: unknown;
  send?(data: string): void;
  emit?(event: string, data: unknown): void;
}

/**
 * Sends the error as Nest's own filter does.
 * Native WebSockets need `send`, since their `emit` only calls local listeners.
 */
function emit(client: WsClient, data: unknown): void {
  if (typeof client.readyState === 'number' && client.send) client.send(JSON.stringify({ event: 'exception', data }));
  else client.emit?.('exception', data);
}
