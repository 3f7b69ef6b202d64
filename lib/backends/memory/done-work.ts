import type { Recollection } from '../../core/backend';
import type { Clock } from '../../core/runtime/clock';

interface DoneRecord {
  readonly began: number;
  readonly until: number;
}

/**
 * Expired records are removed once the map has this many entries, or twice as many as the last sweep left,
 * whichever is more.
 */
const SWEEP_AT = 512;

/** Records the successful runs of `once`, by key. */
export class DoneWork {
  #records = new Map<string, DoneRecord>();
  #sweepAt = SWEEP_AT;

  constructor(private readonly clock: Clock) {}

  recall(key: string): Recollection {
    const now = this.clock.now();
    const record = this.#records.get(key);
    return { now, began: record && now < record.until ? record.began : undefined };
  }

  remember(key: string, { began, ms }: { readonly began: number; readonly ms: number }): void {
    if (this.#records.size >= this.#sweepAt) this.#sweep();
    const last = this.#records.get(key)?.began ?? began;
    this.#records.set(key, { began: Math.max(began, last), until: this.clock.now() + ms });
  }

  forget(key: string): boolean {
    const isKnown = this.recall(key).began !== undefined;
    this.#records.delete(key);
    return isKnown;
  }

  #sweep(): void {
    const now = this.clock.now();
    const unexpired = [...this.#records].filter(([, record]) => now < record.until);
    this.#records = new Map(unexpired);
    this.#sweepAt = Math.max(SWEEP_AT, 2 * this.#records.size);
  }
}
