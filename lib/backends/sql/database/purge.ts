import { emitWarning } from '../../../core/input/checks';
import { type Clock, sleepUnref } from '../../../core/runtime/clock';
import { messageOf } from '../../kit/unavailable';
import { endOf } from '../../kit/row-names';
import type { Database } from './database';
import type { Dialect } from './dialect';
import { codeOf } from './failures';
import { inBatches } from './batches';

/**
 * How long an unused row is kept, in ms. A recreated row takes its fencing token from the server's clock, so the token
 * keeps increasing unless the clock is set back by more than this.
 */
const RETENTION = 24 * 60 * 60_000;
/** The interval between purges across all processes, in ms. */
const PURGE_INTERVAL = 60 * 60_000;
/** How long a purge may make no progress before another process takes it over, in ms. */
const TAKE_OVER_AFTER = 2_000;
/**
 * The pause between batches, in ms. Long enough for `PooledDatabase` to release its connection, which lets
 * the process exit.
 */
const BATCH_PAUSE = 20;
/** How long `close` waits for the running batch, in ms. */
const CLOSE_TIMEOUT = 500;
/** Temporary faults, which cause no warning because the next purge may succeed. */
const TEMPORARY_FAULTS: readonly unknown[] = ['conflict', 'locked', 'noTable', 'readOnly'];

/**
 * Deletes long-unused rows in batches. Only one process purges at a time, and another process resumes the purge if
 * the first one exits. The row `purge:` stores when the next purge is due (in `used_at`) and the row at which to
 * resume (in `label`).
 */
export class Purge {
  #nextCheckAt = -Infinity;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(
    private readonly database: Database,
    private readonly dialect: Dialect,
    private readonly clock: Clock,
    private readonly table: string,
  ) {}

  /**
   * Checks whether a purge is due, at most once an hour and only after `use` has succeeded.
   * Call it on every use of the table.
   */
  after(use: Promise<unknown>): void {
    if (this.clock.now() < this.#nextCheckAt) return;
    this.#nextCheckAt = this.clock.now() + PURGE_INTERVAL;

    this.#running = use.then(
      () => this.#run().catch((error: unknown) => this.#warn(error)),
      () => {
        this.#nextCheckAt = -Infinity;
      },
    );
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.race([this.#running, sleepUnref(this.clock, CLOSE_TIMEOUT)]);
  }

  async #run(): Promise<void> {
    const { database, clock, dialect } = this;
    const { tables } = dialect;
    let next = await tables.beginPurge(database, TAKE_OVER_AFTER);
    if (next === undefined) return;

    const purge = async (from: string, size: number): Promise<{ next: string | undefined }> => {
      const to = await tables.findNext(database, { from, to: endOf('') }, size);
      await tables.purge(database, { from, to: to ?? endOf('') }, RETENTION);
      return { next: to };
    };

    try {
      for await (const batch of inBatches({ clock, dialect }, next, purge)) {
        next = batch.next;
        if (next === undefined || this.#isClosed) break;

        await tables.postponePurge(database, TAKE_OVER_AFTER, next);
        await sleepUnref(clock, BATCH_PAUSE);
        if (this.#isClosed) break;
      }

      const isComplete = next === undefined;
      await tables.postponePurge(database, isComplete ? PURGE_INTERVAL : 0, next ?? '');
    } catch (error) {
      await tables.postponePurge(database, PURGE_INTERVAL, next ?? '').catch(() => undefined);
      throw error;
    }
  }

  #warn(error: unknown): void {
    const { diagnose, isRefusal } = this.dialect;
    // Warn about a timeout, but not about an outage. Most outages have an error code.
    // pg's error for a lost connection has none, like a timeout, so only the message tells the two apart.
    const isUnavailable = !isRefusal(error) && (codeOf(error) !== undefined || /connection/i.test(messageOf(error)));
    if (this.#isClosed || isUnavailable || TEMPORARY_FAULTS.includes(diagnose(error))) return;

    emitWarning(
      'PURGE',
      `Unused rows of the table "${this.table}" could not be deleted, so it grows (${messageOf(error)}).`,
    );
  }
}
