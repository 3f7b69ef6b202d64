import { setMaxListeners } from 'node:events';
import type { Clock } from './clock';

/**
 * Aborts the controller when the signal aborts. Returns a function that removes the listener, so that, unlike with
 * `AbortSignal.any`, nothing stays attached to a long-lived signal.
 */
export function abortWith(controller: AbortController, signal: AbortSignal | undefined): () => void {
  if (!signal) return () => undefined;

  const abort = (): void => controller.abort(signal.reason);
  if (signal.aborted) abort();
  setMaxListeners(0, signal); // any number of calls may share one signal
  signal.addEventListener('abort', abort, { once: true });
  return () => signal.removeEventListener('abort', abort);
}

export interface SleepOptions {
  /** Whether the timer keeps the process alive. Default: `true`. */
  readonly ref?: boolean;
}

/** Resolves after `ms`, or as soon as the signal aborts. */
export async function sleepUnlessAborted(
  clock: Clock,
  ms: number,
  signal: AbortSignal,
  { ref = true }: SleepOptions = {},
): Promise<void> {
  if (ms <= 0 || signal.aborted) return;

  setMaxListeners(0, signal);
  await new Promise<void>((resolve) => {
    const end = (): void => {
      clock.clearTimeout(timer);
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimeout(end, ms);
    if (!ref) timer.unref?.();
    signal.addEventListener('abort', end);
  });
}

/** Waits for `settled`, unless the signal aborts first. @throws the signal's abort reason */
export function waitUnlessAborted(settled: Promise<unknown>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort, { once: true });

    void settled.then(() => {
      signal.removeEventListener('abort', abort);
      resolve();
    });
  });
}
