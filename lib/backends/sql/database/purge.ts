import { emitWarning } from '../../../core/input/checks';
import { type Clock, sleepUnref } from '../../../core/runtime/clock';
import { messageOf } from '../../kit/unavailable';
import { endOf } from '../../kit/row-names';
import type { Database } from './database';
import type { Dialect } from './dialect';
import { codeOf } from './failures';
import { inParts } from './parts';

/** How long an unused row is kept, in ms. The tokens of a new row start at the clock, which may have been set back. */
const KEEP = 24 * 60 * 60_000;
/** The time between two purges, by whichever process, in ms. */
const EVERY = 60 * 60_000;
/** When another process continues if nothing is heard of this one, in ms. */
const TAKE_OVER_AFTER = 2_000;
/** The pause between two parts, in ms. Longer than a connection is kept for the next statement, so that the process can exit. */
const REST = 20;
/** How long the end of a process waits for a part, in ms. */
const LAST_PART = 500;
/** Faults that pass, and say nothing about the next purge. */
const PASSING: readonly unknown[] = ['conflict', 'locked', 'noTable', 'readOnly'];

/**
 * Deletes rows that were not used for long. One process at a time does this for all, part by part, and another one continues where it ends.
 * The row `purge:` says when, as `used_at`, and from which row on, as `label`.
 */
export class Purge {
  #askAt = -Infinity;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(
    private readonly database: Database,
    private readonly dialect: Dialect,
    private readonly clock: Clock,
    private readonly table: string,
  ) {}

  /** To be called with each use of the table. Asks once an hour whether a purge is due, after the answer. */
  after(use: Promise<unknown>): void {
    if (this.clock.now() < this.#askAt) return;
    this.#askAt = this.clock.now() + EVERY;
    this.#running = use.then(
      () => this.#run().catch((error: unknown) => this.#warn(error)),
      () => void (this.#askAt = -Infinity),
    );
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.race([this.#running, sleepUnref(this.clock, LAST_PART)]);
  }

  async #run(): Promise<void> {
    const { database, clock, dialect } = this;
    const { tables } = dialect;
    let next = await tables.beginPurge(database, TAKE_OVER_AFTER);
    if (next === undefined) return;
    const purge = async (from: string, size: number): Promise<{ next: string | undefined }> => {
      const to = await tables.findNext(database, { from, to: endOf('') }, size);
      await tables.purge(database, { from, to: to ?? endOf('') }, KEEP);
      return { next: to };
    };
    try {
      for await (const part of inParts({ clock, dialect }, next, purge)) {
        ({ next } = part);
        if (next === undefined || this.#isClosed) break;
        await tables.postponePurge(database, TAKE_OVER_AFTER, next);
        await sleepUnref(clock, REST);
        if (this.#isClosed) break;
      }
      await tables.postponePurge(database, next === undefined ? EVERY : 0, next ?? '');
    } catch (error) {
      await tables.postponePurge(database, EVERY, next ?? '').catch(() => undefined);
      throw error;
    }
  }

  #warn(error: unknown): void {
    const { diagnose, isRefusal } = this.dialect;
    // Without a code, there was no answer in time, or pg has lost the connection.
    const isAway = !isRefusal(error) && (codeOf(error) !== undefined || /connection/i.test(messageOf(error)));
    if (this.#isClosed || isAway || PASSING.includes(diagnose(error))) return;
    emitWarning(
      'PURGE',
      `Unused rows of the table "${this.table}" could not be deleted, so it grows (${messageOf(error)}).`,
    );
  }
}
