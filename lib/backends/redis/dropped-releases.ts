import type { FailoverGate } from './failover-gate';
import type { Operation } from './operation';
import type { OperationArgs } from './operations';

/**
 * Keeps a release from passing its lock to a waiter until all locks are restored after a failover, because another
 * process may hold the lock. Such a release is sent as `drop`, and is repeated when the gate has opened.
 */
export class DroppedReleases {
  readonly #dropped: Operation[] = [];

  constructor(
    private readonly gate: FailoverGate,
    private readonly resend: (release: Operation) => void,
  ) {}

  /** Whether releases must be sent as `drop` now. */
  get isDropping(): boolean {
    return this.gate.isDelaying || this.gate.blockReason !== undefined;
  }

  /** Notes the releases of a batch that was sent while `isDropping` was true, and that the server has answered. */
  add(batch: readonly Operation[]): void {
    this.#dropped.push(...batch.filter(({ isRelease }) => isRelease));
    this.resendIfAllowed();
  }

  resendIfAllowed(): void {
    if (this.isDropping) return;
    for (const release of this.#dropped.splice(0)) this.resend(release);
  }
}

/** Returns the ARGV with which to send an operation while releases are dropped. */
export function argsWhileDropping({ isRelease, args }: Operation): OperationArgs {
  return isRelease ? ['drop', args[1]!] : args;
}
