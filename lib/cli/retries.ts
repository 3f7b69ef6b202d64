import { setTimeout as sleep } from 'node:timers/promises';
import { LockUnavailableError } from '../core/errors';
import { systemClock } from '../core/runtime/clock';
import type { RunState } from './run-state';
import { signals } from './signals';

/** The delay before a retry while the store is unavailable, in ms. */
const RETRY_DELAY = 500;

/**
 * Calls `attempt` with the remaining wait in ms, and retries while the store is unavailable.
 *
 * @param until - when the wait ends, on the system clock
 */
export async function retryWhileUnavailable(
  state: RunState,
  until: number,
  attempt: (waitTimeout: number) => Promise<void>,
): Promise<void> {
  const { waitsForStore, backend } = state.args;

  let lastMessage = '';
  for (;;) {
    try {
      return await attempt(Math.max(0, until - systemClock.now()));
    } catch (error) {
      const mayWait = !state.hasStarted && (waitsForStore || state.hasAnswered);
      if (!mayWait || !(error instanceof LockUnavailableError)) throw error;
      if (!state.hasAnswered) await backend.open?.(); // rejects if the error is permanent
      if (systemClock.now() >= until) throw error;

      const { message } = error;
      if (message !== lastMessage) state.log('waiting', `waiting for the store. ${message}`, { message });
      lastMessage = message;
    }

    await sleep(RETRY_DELAY, undefined, { signal: signals.waiting });
  }
}
