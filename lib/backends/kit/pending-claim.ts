import type { Claim, Grant } from '../../core/backend';
import { OwnClaim } from '../../core/claim';
import { withoutAsyncContext } from '../../core/runtime/clock';

/**
 * A claim that awaits the store's reply. It settles once: when the backend resolves or rejects it, or when
 * it is withdrawn.
 */
export class PendingClaim {
  readonly result: Promise<Grant | null>;
  isSettled = false;
  #resolve!: (grant: Grant | null) => void;
  #reject!: (reason: unknown) => void;

  /** @param onWithdraw - called when the claim was withdrawn and `result` has been rejected */
  constructor(claim: Claim, onWithdraw: () => void) {
    // Create the promise outside the caller's async context, which the promise could otherwise retain while
    // the lock is held.
    this.result = withoutAsyncContext(
      () =>
        new Promise((resolve, reject) => {
          this.#resolve = resolve;
          this.#reject = reject;
        }),
    );

    const withdraw = (reason: unknown): void => {
      if (this.reject(reason)) onWithdraw();
    };
    if (claim instanceof OwnClaim) claim.onWithdraw = withdraw;
    else this.#listen(claim.signal, withdraw);
  }

  /** Returns `false`, and does nothing, if the claim is settled already. */
  resolve(grant: Grant | null): boolean {
    if (!this.#settle()) return false;
    this.#resolve(grant);
    return true;
  }

  reject(reason: unknown): boolean {
    if (!this.#settle()) return false;
    this.#reject(reason);
    return true;
  }

  #listen(signal: AbortSignal, withdraw: (reason: unknown) => void): void {
    const onAbort = (): void => withdraw(signal.reason);
    const stop = (): void => signal.removeEventListener('abort', onAbort);
    signal.addEventListener('abort', onAbort);
    this.result.then(stop, stop);
  }

  #settle(): boolean {
    if (this.isSettled) return false;
    this.isSettled = true;
    return true;
  }
}
