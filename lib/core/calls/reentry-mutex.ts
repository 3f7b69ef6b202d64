import { LockTimeoutError } from '../errors';
import type { Hold } from '../holding/hold';
import type { ResolvedOptions } from '../input/options';
import type { LockEngine } from '../lock-engine';
import { type JoinedCall, JoinedCalls } from '../sections/joined-calls';
import type { Reentry, Sections } from '../sections/sections';
import type { WaitTerms } from '../waiting/caller';

/**
 * Makes the reentrant calls of one lock exclude each other. Used for leases and for transactions.
 * Only readers run together, and only if no `permits` limit them: all calls that join a permit share that one permit.
 */
export class ReentryMutex {
  readonly #calls = new WeakMap<Hold, JoinedCalls>();

  constructor(
    private readonly engine: LockEngine,
    private readonly sections: Sections,
  ) {}

  /**
   * Waits until the call may run under the joined locks. The caller must pass the result to `release`.
   *
   * @throws the errors of `LockService.run`
   */
  async take(joined: readonly Hold[], terms: WaitTerms): Promise<Reentry> {
    const reentry = new Map(joined.map((hold) => [hold, this.#callOn(hold, terms.options)]));
    try {
      for (const [hold, call] of reentry) {
        const hasStarted = this.#callsOf(hold).tryStart(call);
        if (!hasStarted) await this.#wait(hold, call, terms);
      }

      for (const hold of joined) hold.assertHeld();
      return reentry;
    } catch (error) {
      this.release(reentry);
      throw error;
    }
  }

  release(reentry: Reentry): void {
    for (const [hold, call] of reentry) this.#callsOf(hold).end(call);
  }

  async #wait(hold: Hold, call: JoinedCall, terms: WaitTerms): Promise<void> {
    const wait = (signal: AbortSignal): Promise<void> => this.#callsOf(hold).wait(call, signal);
    try {
      await this.engine.waitOutside([hold.key], terms, wait, { isInside: true });
    } catch (error) {
      if (!(error instanceof LockTimeoutError)) throw error;
      throw new LockTimeoutError(hold.key, { waited: error.waited, status: error.status, isJoined: true });
    }
  }

  #callOn(hold: Hold, { permits }: ResolvedOptions): JoinedCall {
    const isPermit = hold.mode === 'shared' && hold.permits !== Infinity;
    const isReader = permits === Infinity && !isPermit;
    const caller = this.sections.around(hold.key)!.section.reentry?.get(hold);
    return { isReader, caller, isRunning: false };
  }

  #callsOf(hold: Hold): JoinedCalls {
    return this.#calls.getOrInsertComputed(hold, () => new JoinedCalls());
  }
}
