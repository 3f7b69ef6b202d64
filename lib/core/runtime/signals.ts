import { setMaxListeners } from 'node:events';

/**
 * Aborts the controller when the signal aborts. Returns a function that removes the listener, so that, unlike with `AbortSignal.any`,
 * nothing stays attached to a long-lived signal.
 */
export function abortWith(controller: AbortController, signal: AbortSignal | undefined): () => void {
  if (!signal) return () => undefined;
  const abort = (): void => controller.abort(signal.reason);
  if (signal.aborted) abort();
  setMaxListeners(0, signal); // any number of calls may share one signal
  signal.addEventListener('abort', abort, { once: true });
  return () => signal.removeEventListener('abort', abort);
}
