import { setMaxListeners } from 'node:events';

/**
 * Aborts the controller when the signal aborts. Returns a function that ends this. Unlike `AbortSignal.any`, it then leaves nothing
 * on a signal that outlives the call.
 */
export function abortWith(controller: AbortController, signal: AbortSignal | undefined): () => void {
  if (!signal) return () => undefined;
  const abort = (): void => controller.abort(signal.reason);
  if (signal.aborted) abort();
  setMaxListeners(0, signal); // one signal may end any number of calls
  signal.addEventListener('abort', abort, { once: true });
  return () => signal.removeEventListener('abort', abort);
}
