import type { Entry } from './entry';

/** The minimum number of new rows between two sweeps. */
const MIN_GROWTH = 100;

/**
 * Schedules sweeps, which delete the rows of expired locks and of crashed processes. Such rows would otherwise stay
 * until their key is used again. A sweep runs at startup or after the first new row. The next one runs when this
 * process has doubled the number of rows that the last sweep left. A release deletes the lock's row, so released locks
 * do not count towards this number. The file does not shrink, but SQLite reuses its space.
 */
export class Sweeper {
  /** How many rows this process may add before the next sweep. */
  #allowance = 0;
  #sweeping: Promise<void> | undefined;

  /** @param list - iterates over the locks in use and, as a side effect, deletes the rows of expired locks */
  constructor(private readonly list: () => AsyncIterable<unknown>) {}

  /** Tracks whether writing the entry adds or deletes a row, and starts a sweep if one is due. */
  count({ text, holders, queue }: Entry): void {
    const hadRow = text !== undefined;
    const needsRow = holders.size + queue.size > 0;
    if (needsRow && !hadRow) this.#allowance--;
    if (hadRow && !needsRow) this.#allowance++;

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
