import { type ExecutionContext, HttpException } from '@nestjs/common';
import { contextOf } from '../core/sections/contexts';
import { LockKeyError } from '../core/errors';

/** The part of Node's `ServerResponse` that shows whether the client has disconnected. */
interface ResponseStream {
  readonly destroyed?: boolean;
  /** Whether the application has ended it. `writableFinished` is also true after an abort over HTTP/2, and false on AWS Lambda. */
  readonly writableEnded?: boolean;
  once(event: 'close', listener: () => void): unknown;
  removeListener(event: 'close', listener: () => void): unknown;
}

/** The status that proxies log when the client has disconnected. */
const CLIENT_CLOSED_REQUEST = 499;

/**
 * The error of calls that were waiting for a lock when their client disconnected. An `HttpException`: interceptors and filters
 * must see that the request failed, but Nest must not log it.
 */
class ClientClosedRequestError extends HttpException {
  constructor() {
    super('The client disconnected while its request waited for a lock.', CLIENT_CLOSED_REQUEST);
  }
}

const storage = contextOf<RequestContext>('request');

/** The callbacks for the end of each response. They share one listener, since Node warns if there are more than ten. */
const onClosed = new WeakMap<ResponseStream, { readonly callbacks: Set<() => void>; readonly listener: () => void }>();

function addCloseCallback(response: ResponseStream, callback: () => void): void {
  let closed = onClosed.get(response);
  if (!closed) {
    const callbacks = new Set<() => void>();
    closed = { callbacks, listener: () => callbacks.forEach((each) => each()) };
    onClosed.set(response, closed);
    response.once('close', closed.listener);
  }
  closed.callbacks.add(callback);
}

function removeCloseCallback(response: ResponseStream, callback: () => void): void {
  const closed = onClosed.get(response);
  if (!closed?.callbacks.delete(callback) || closed.callbacks.size > 0) return;
  onClosed.delete(response);
  response.removeListener('close', closed.listener);
}

/** The request (or message) that is being handled on the current async path. */
export class RequestContext {
  #controller: AbortController | undefined;
  #response: ResponseStream | undefined;
  #hasEnded = false;

  constructor(readonly execution: ExecutionContext) {}

  static current(): RequestContext | undefined {
    return storage.getStore();
  }

  run<T>(callback: () => T): T {
    return storage.run(this, callback);
  }

  /** For work that the handler does not await. It can read the request, and waits for locks even without the client. */
  runUnawaited<T>(callback: () => T): T {
    const context = new RequestContext(this.execution);
    context.end();
    return context.run(callback);
  }

  /** The request of the HTTP adapter or, in GraphQL, `context.req`. @throws LockKeyError for messages */
  get request(): unknown {
    const type: string = this.execution.getType();
    if (type === 'http') return this.execution.switchToHttp().getRequest();
    if (type === 'graphql') return this.execution.getArgByIndex<{ req?: unknown } | undefined>(2)?.req;
    throw new LockKeyError(`A {req.…} lock key needs an HTTP or GraphQL request, got a "${type}" message.`);
  }

  /**
   * Aborts when the client disconnects before the handler has answered: its locked methods then stop waiting for their locks.
   * `undefined` if the client has already disconnected, since code that still runs then, such as cleanup, needs its locks.
   */
  get waitSignal(): AbortSignal | undefined {
    const { goneSignal } = this;
    return goneSignal.aborted || this.#response?.destroyed ? undefined : goneSignal;
  }

  /** The same, but also after the client has disconnected. */
  get goneSignal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      this.#response = responseOf(this.execution);
      if (!this.#hasEnded && this.#response) addCloseCallback(this.#response, this.#onClose);
    }
    return this.#controller.signal;
  }

  /** Called when the handler has answered. Its background work may continue to wait for locks. */
  end(): void {
    this.#hasEnded = true;
    if (this.#response) removeCloseCallback(this.#response, this.#onClose);
  }

  /** Called when Nest has unsubscribed. If the handler has not answered, its methods stop waiting for their locks. */
  cancel(): void {
    if (this.#hasEnded) return;
    this.end();
    this.#controller?.abort(new ClientClosedRequestError());
  }

  readonly #onClose = (): void => {
    if (!this.#response?.writableEnded) this.#controller?.abort(new ClientClosedRequestError());
  };
}

/** Node's `ServerResponse` behind the response of the HTTP adapter, if there is one. */
function responseOf(execution: ExecutionContext): ResponseStream | undefined {
  const type: string = execution.getType();
  const context = type === 'graphql' ? execution.getArgByIndex<Record<string, unknown> | undefined>(2) : undefined;
  const response: unknown =
    type === 'http'
      ? execution.switchToHttp().getResponse()
      : (context?.['res'] ?? context?.['reply'] ?? (context?.['req'] as { res?: unknown } | undefined)?.res);
  const stream = (response as { raw?: unknown } | undefined)?.raw ?? response;
  return typeof (stream as Partial<ResponseStream> | undefined)?.once === 'function'
    ? (stream as ResponseStream)
    : undefined;
}
