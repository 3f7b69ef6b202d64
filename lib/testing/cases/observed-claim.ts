import type { Claim, Grant, LockBackend } from '../../core/backend';

/** @internal A claim that was sent to a backend, and its state. */
export class ObservedClaim {
  /** The result of `acquire()`. A rejection is not reported as unhandled, even if the test case ignores it. */
  readonly result: Promise<Grant | null>;
  /** How often the backend has called `contended()`. */
  contended = 0;
  /** `'was granted'`, `'was refused'` or `'failed: …'`; `undefined` while the claim is pending. */
  outcome: string | undefined;
  readonly #claim: Claim;
  readonly #controller = new AbortController();

  /** @param onContended - called within each call of `contended()` */
  constructor(
    backend: LockBackend,
    terms: Omit<Claim, 'signal' | 'contended'>,
    onContended?: (claim: ObservedClaim) => void,
  ) {
    const contended = (): void => {
      this.contended++;
      onContended?.(this);
    };
    this.#claim = { ...terms, signal: this.#controller.signal, contended };

    this.result = backend.acquire(this.#claim);
    this.result.then(
      (grant) => {
        this.outcome = grant ? 'was granted' : 'was refused';
      },
      (error: unknown) => {
        this.outcome = `failed: ${String(error)}`;
      },
    );
  }

  get holder(): string {
    return this.#claim.holder;
  }

  get isSettled(): boolean {
    return this.outcome !== undefined;
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
  }

  /** Describes the claim for assertion messages, for example `a waiting shared claim (permits 2) of "order:7"`. */
  toString(): string {
    const { key, mode, permits, wait } = this.#claim;
    const limit = mode === 'shared' && permits !== Infinity ? ` (permits ${permits})` : '';
    const kind = wait ? `waiting ${mode}` : mode;
    const article = kind === 'exclusive' ? 'an' : 'a';
    return `${article} ${kind} claim${limit} of ${JSON.stringify(key.slice(0, 60))}`;
  }
}
