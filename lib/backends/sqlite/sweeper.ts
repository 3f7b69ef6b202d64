import type { Entry } from './entry';

/** The minimum number of new rows between two sweeps. */
const MIN_GROWTH = 100;

/**
 * Schedules the removal of expired tickets and of the locks of crashed processes, whose keys may never be used again. A sweep is due
 * at startup or after the first new row, and then whenever this process has doubled the table. Locks that are released cause no sweep.
 */
export class Sweeper {
  /** How many rows this process may add before the next sweep. */
  #allowance = 0;
  #sweeping: Promise<void> | undefined;

  /** @param list - iterates over the locks in use and, as a side effect, deletes the rows of expired locks */
  constructor(private readonly list: () => AsyncIterable<unknown>) {}

  /** Counts an entry that is about to be written, and starts a sweep if one is due. */
  count({ text, holders, queue }: Entry): void {
    this.#allowance -= Number(holders.size + queue.size > 0) - Number(text !== undefined);
    if (this.#allowance < 0) this.sweep();
  }

  sweep(): void {
    this.#sweeping ??= this.#sweep();
  }

  /** Waits for a running sweep, and prevents further sweeps. */
  async stop(): Promise<void> {
    await this.#sweeping;
    this.#sweeping = Promise.resolve();
  }

  async #sweep(): Promise<void> {
    let rows = 0;
    try {
      for await (const _ of this.list()) rows++;
    } catch {
      // Ignored: the next lock operation reports the error.
    }
    this.#allowance = Math.max(MIN_GROWTH, rows);
    this.#sweeping = undefined;
  }
}
