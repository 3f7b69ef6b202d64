import type { Clock } from '../runtime/clock';
import type { Lease } from '../holding/lease';
import type { ResolvedOptions } from '../input/options';
import type { Linked } from '../runtime/linked-list';

/** One caller that wants to acquire a key. It is granted or refused once, which also removes its timer and listener. */
export class Caller implements Linked<Caller> {
  previous: Caller | undefined;
  next: Caller | undefined;
  /** Its position among all callers of the key in this process. */
  arrival = 0;
  /** Whether `nestlock:contended` was published for it, and `waitTimeout` counts. */
  isAnnounced = false;
  isOverdue = false;
  #resolve!: (lease: Lease) => void;
  #reject!: (error: unknown) => void;
  #stopTimer: (() => void) | undefined;
  #stopListening: (() => void) | undefined;

  constructor(
    /** As the caller gave it, without the prefix. */
    readonly key: string,
    readonly options: ResolvedOptions,
    /** When the call began, on the clock. `waitTimeout` starts then. */
    readonly since: number,
    readonly isInside: boolean,
  ) {}

  wait(): Promise<Lease> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  listen(signal: AbortSignal, onAbort: (reason: unknown) => void): void {
    const listener = (): void => onAbort(signal.reason);
    if (signal.aborted) return listener();
    signal.addEventListener('abort', listener, { once: true });
    this.#stopListening = () => signal.removeEventListener('abort', listener);
  }

  startTimeout(clock: Clock, onTimeout: () => void): void {
    const { waitTimeout } = this.options;
    if (waitTimeout === Infinity) return;
    const left = Math.ceil(this.since + waitTimeout - clock.now());
    if (left <= 0) return onTimeout();
    const timer = clock.setTimeout(onTimeout, left);
    this.#stopTimer = () => clock.clearTimeout(timer);
  }

  grant(lease: Lease): void {
    this.#settle();
    this.#resolve(lease);
  }

  refuse(error: unknown): void {
    this.#settle();
    this.#reject(error);
  }

  #settle(): void {
    this.#stopTimer?.();
    this.#stopListening?.();
  }
}
