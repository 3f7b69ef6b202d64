import { ReadStream } from 'node:fs';
import { IncomingMessage, type ServerResponse } from 'node:http';

/** The response of the HTTP adapter. Fastify's reply has Node's response in `raw`. */
export type Reply = ServerResponse & { readonly raw?: ServerResponse; send?(payload?: unknown): unknown };

/** The body of a response that is still being produced. */
export interface OpenBody {
  /** What to send in place of the original value. */
  readonly result: unknown;
  /** Resolves when the body's source has ended, or has stopped after `cancel`. Never rejects. */
  readonly done: Promise<unknown>;
  /** Stops the source, because the response has been closed. */
  readonly cancel: () => void;
  /** Set when the locks wait only for this body. Resolves when they have been released. */
  released?: Promise<void>;
}

/** Checks for a file, or for another server's response of known length, such as an object from S3. */
export function isStored(body: unknown): boolean {
  if (isWebResponse(body)) return body.headers.has('content-length');
  if (body instanceof IncomingMessage) return 'content-length' in body.headers;
  return body instanceof ReadStream;
}

/** Checks for a `Response`, which may come from the package `undici` rather than from Node.js. */
export function isWebResponse(value: unknown): value is Response {
  return Object.prototype.toString.call(value) === '[object Response]';
}
