import { hadNoEffect } from '../requests';
import type { RowClaim } from '../row-names';
import { Batcher } from './batcher';
import type { Changed, LeaseRow } from './row';
import type { LeaseContext, LeaseStatements, Mark, Take } from './statements';

/** Applies a batch of changes of one kind to a row. Returns the same row if there is nothing to write. */
type Rule<Item, Result> = (row: LeaseRow, items: readonly Item[]) => Changed<Result>;

interface Change {
  readonly rule: Rule<never, unknown>;
  readonly item: unknown;
  readonly onUnknownOutcome: (() => void) | undefined;
  readonly resolve: (outcome: { row: ReadRow; result: unknown }) => void;
  readonly reject: (error: unknown) => void;
}

export interface ReadRow extends LeaseRow {
  /** The local time just before the row was read. */
  readonly readAt: number;
}

/** Sends the statements for rows, and changes rows by compare-and-set. */
export class LeaseRows {
  /** Changes that are queued behind an in-flight change of the same row, by row name. */
  readonly #changes = new Map<string, Change[]>();
  readonly #take: (take: Take) => Promise<bigint | undefined>;
  readonly #release: (claim: RowClaim) => Promise<boolean>;

  constructor(readonly context: LeaseContext) {
    const { statements, database } = context;
    this.#take = this.#batched(
      ({ claim, yields }) => statements.take(database, claim, yields),
      statements.takeAll?.bind(statements),
    );
    this.#release = this.#batched(
      (claim) => statements.release(database, claim),
      statements.releaseAll?.bind(statements),
    );
  }

  /** Returns a function that batches concurrent calls of `one`, if the database has a statement for that. */
  #batched<Request extends { readonly row: string }, Result>(
    one: (request: Request) => Promise<Result>,
    all?: (database: unknown, requests: readonly Request[]) => Promise<ReadonlyMap<string, Result>>,
  ): (request: Request) => Promise<Result> {
    if (!all) return one;
    const { clock, database, dialect } = this.context;
    // A batch that the server has rejected had no effect. Its requests are sent one by one, so that one stuck row fails only its caller.
    const noneIfRefused = (error: unknown): ReadonlyMap<string, Result> => {
      if (dialect.isRefusal(error)) return new Map();
      throw error;
    };
    const batcher = new Batcher(clock, { one, all: (requests) => all(database, requests).catch(noneIfRefused) });
    return (request) => batcher.send(request);
  }

  take(claim: RowClaim, yields: boolean, onUnknownOutcome: () => void): Promise<bigint | undefined> {
    return this.send(() => this.#take({ row: claim.row, claim, yields }), onUnknownOutcome);
  }

  release(claim: RowClaim, onUnknownOutcome?: () => void): Promise<boolean> {
    return this.send(() => this.#release(claim), onUnknownOutcome);
  }

  /** Sends a statement. Calls `onUnknownOutcome` if the statement fails but may have taken effect. */
  send<T>(
    run: (statements: LeaseStatements, database: unknown) => Promise<T>,
    onUnknownOutcome?: () => void,
  ): Promise<T> {
    const { tables, dialect, statements, database } = this.context;
    const send = (): Promise<T> =>
      run(statements, database).catch((error: unknown) => {
        if (!hadNoEffect(error, dialect)) onUnknownOutcome?.();
        throw error;
      });
    return tables ? tables.use(send) : send();
  }

  async read(name: string): Promise<ReadRow> {
    const readAt = this.context.clock.now();
    const row = await this.send((statements, database) => statements.read(database, name));
    return { ...row, readAt };
  }

  /** Adds or renews a mark, and resolves with the row. */
  async enqueue(mark: Mark): Promise<ReadRow> {
    const readAt = this.context.clock.now();
    const row = await this.send((statements, database) => statements.enqueue(database, mark));
    return row ? { ...row, readAt } : this.read(mark.row);
  }

  /** Writes `after` to the row. Resolves with `false`, and writes nothing, if the row has changed since `before` was read. */
  replace(before: LeaseRow, after: LeaseRow, onUnknownOutcome?: () => void): Promise<boolean> {
    return this.send((statements, database) => statements.replace(database, before, after), onUnknownOutcome);
  }

  /**
   * Changes a row in one write, batched with this process's other pending changes to that row. Changes with the same `rule` function are
   * passed to it together. Resolves with the row after all changes, and with the result for `item`.
   */
  change<Item, Result>(
    name: string,
    rule: Rule<Item, Result>,
    item: Item,
    onUnknownOutcome?: () => void,
  ): Promise<{ readonly row: ReadRow; readonly result: Result }> {
    return new Promise((resolve, reject) => {
      const change = { rule, item, onUnknownOutcome, resolve, reject } as Change;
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
        await this.#changeOnce(name, changes);
      } catch (error) {
        for (const { reject } of changes) reject(error);
      }
    }
    this.#changes.delete(name);
  }

  async #changeOnce(name: string, changes: readonly Change[]): Promise<void> {
    const onUnknownOutcome = (): void => changes.forEach((change) => change.onUnknownOutcome?.());
    const batches = new Map<Change['rule'], Change[]>(changes.map(({ rule }) => [rule, []]));
    for (const change of changes) batches.get(change.rule)!.push(change);
    for (;;) {
      const before = await this.read(name);
      let row = before;
      const results = new Map<Change, unknown>();
      for (const [rule, batch] of batches) {
        const after = rule(row, batch.map(({ item }) => item) as never[]);
        if (after.row !== row) row = { ...after.row, readAt: before.readAt, wakes: after.row.wakes || row.wakes };
        batch.forEach((change, i) => results.set(change, after.results[i]));
      }
      if (row === before || (await this.replace(before, row, onUnknownOutcome)))
        return results.forEach((result, { resolve }) => resolve({ row, result }));
    }
  }
}
