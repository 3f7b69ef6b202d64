import { hadNoEffect } from '../requests';
import type { RowClaim } from '../row-names';
import type { LeaseRow } from './row';
import type { LeaseContext, LeaseStatements } from './statements';

interface Change {
  readonly next: (row: LeaseRow) => LeaseRow | undefined;
  readonly onDoubt: (() => void) | undefined;
  readonly resolve: (row: ReadRow | undefined) => void;
  readonly reject: (error: unknown) => void;
}

interface ReadRow extends LeaseRow {
  /** The local time just before it was read. */
  readonly readAt: number;
}

/** Reads and changes rows by compare-and-set. */
export class LeaseRows {
  /** The changes that wait for a running change of the same row. */
  readonly #changes = new Map<string, Change[]>();

  constructor(readonly context: LeaseContext) {}

  /** Sends a statement. Calls `onDoubt` if the statement fails, but may have had an effect. */
  send<T>(run: (statements: LeaseStatements, database: unknown) => Promise<T>, onDoubt?: () => void): Promise<T> {
    const { tables, dialect, statements, database } = this.context;
    const send = (): Promise<T> =>
      run(statements, database).catch((error: unknown) => {
        if (!hadNoEffect(error, dialect)) onDoubt?.();
        throw error;
      });
    return tables ? tables.use(send) : send();
  }

  async read(name: string): Promise<ReadRow> {
    const readAt = this.context.clock.now();
    const row = await this.send((statements, database) => statements.read(database, name));
    return { ...row, readAt };
  }

  /** Adds the claim's mark without a compare-and-set, which would rarely succeed on a hot key. Resolves with the row. */
  async enqueue(claim: RowClaim, waited: number): Promise<LeaseRow> {
    const row = await this.send((statements, database) => statements.enqueue!(database, claim, waited));
    return row ?? this.read(claim.row);
  }

  /** Resolves with `false` if the row has changed since it was read. */
  replace(before: LeaseRow, after: LeaseRow, onDoubt?: () => void): Promise<boolean> {
    return this.send((statements, database) => statements.replace(database, before, after), onDoubt);
  }

  /**
   * Changes a row, together with all other changes that this process wants to make meanwhile. Resolves with the row after this change.
   *
   * @param next - returns the row after the change, the same row to leave it, or `undefined` if there is nothing to change
   */
  change(name: string, next: Change['next'], onDoubt?: () => void): Promise<ReadRow | undefined> {
    return new Promise((resolve, reject) => {
      const change = { next, onDoubt, resolve, reject };
      const waiting = this.#changes.get(name);
      if (waiting) return void waiting.push(change);
      this.#changes.set(name, [change]);
      void this.#makeChanges(name);
    });
  }

  async #makeChanges(name: string): Promise<void> {
    for (let changes = this.#changes.get(name)!; changes.length > 0; changes = this.#changes.get(name)!) {
      this.#changes.set(name, []);
      try {
        const rows = await this.#changeOnce(name, changes);
        changes.forEach(({ resolve }, i) => resolve(rows[i]));
      } catch (error) {
        for (const { reject } of changes) reject(error);
      }
    }
    this.#changes.delete(name);
  }

  async #changeOnce(name: string, changes: readonly Change[]): Promise<readonly (ReadRow | undefined)[]> {
    const onDoubt = (): void => changes.forEach((change) => change.onDoubt?.());
    for (;;) {
      const before = await this.read(name);
      let last = before;
      const rows = changes.map(({ next }) => {
        const after = next(last);
        if (after && after !== last) last = { ...after, readAt: before.readAt, wakes: after.wakes || last.wakes };
        return after && last;
      });
      if (last === before || (await this.replace(before, last, onDoubt))) return rows;
    }
  }
}
