// An event that stops waiting for its lock is lost. Its `waitTimeout` therefore begins again whenever a call ahead of
// it in this process gets the lock. A backlog then loses nothing, and a deadlock still ends.
import type { LockCall } from '../lock-call';
import type { Clock } from '../runtime/clock';

/** The shortest time between two warnings, in ms. */
const WARNING_INTERVAL = 10_000;

type Origin = Pick<LockCall, 'options' | 'isListener'> & { readonly method: { readonly isQuiet?: boolean } };

/** Decides which calls of a service wait for a backlog, and logs when they do. */
export class Backlogs {
  /** Checks whether the current call is made for a message that nobody repeats. `LockModule` replaces it. */
  isInEventHandler = (): boolean => false;
  #warnedAt = -Infinity;

  constructor(
    private readonly clock: Clock,
    private readonly warn: (message: string) => void,
    private readonly isInListener: () => boolean,
  ) {}

  /** Checks whether the call is made for an event, and has not set its own limit. */
  appliesTo(origin: Origin): boolean {
    if (hasOwnLimit(origin)) return false;
    return origin.isListener === true || this.isInEventHandler() || this.isInListener();
  }

  /** Reports a call that continues to wait after its `waitTimeout`. */
  onExtended(key: string, waitTimeout: number): void {
    const now = this.clock.now();
    if (now - this.#warnedAt < WARNING_INTERVAL) return;

    this.#warnedAt = now;
    this.warn(
      `An event has waited ${waitTimeout} ms for the lock ${JSON.stringify(key)}, and continues to wait while the ` +
        'calls ahead of it get the lock. To drop such events instead, set "waitTimeout" on the decorator or call.',
    );
  }
}

/** Checks whether the call itself sets `waitTimeout`, or handles a busy lock. */
export function hasOwnLimit({ options, method }: Origin): boolean {
  return options.waitTimeout !== undefined || method.isQuiet === true;
}
