// Separate from `clock.ts`, because the simulation replaces that module's `setImmediate`.
import { setImmediate } from './clock';

/** Resolves in the next iteration of the event loop, after all pending microtasks. */
export function nextIteration(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
