import type { Holding, Recollection } from '../../core/backend';
import { LockLostError } from '../../core/errors';
import { endedEarly } from '../../core/transactions/confirm-transaction';
import { batched } from '../kit/lease/batcher';
import type { LeaseGrant } from '../kit/lease/grant';
import { untilAvailable, withTimeout } from '../kit/requests';
import { type RowClaim, rowName } from '../kit/row-names';
import type { Database, Result } from './database/database';
import type { StrategyContext } from './database/strategy';
import type { TransactionGrant } from './transaction/transaction-grant';
import { statementsIn } from './within/application-transaction';

type Answer = Pick<Result, 'rows' | 'count'>;

/** The arguments of `DoneStatements.set` for work under a lease. */
export interface DoneRecord {
  readonly row: string;
  readonly began: string;
  readonly ms: number;
  readonly lease: RowClaim;
}

/**
 * The SQL that records successful runs for the `once` option. Has no placeholders, so any ORM can run it.
 * Times are strings in µs.
 */
export interface DoneStatements {
  /**
   * Selects the server's time as `now`, the start of the recorded run as `began`, and the record's expiry as `ends`.
   */
  find(row: string): string;
  /** Upserts the record, keeping the later `began`. If `lease` is given, writes only while that lease is held. */
  set(row: string, began: string, ms: number, lease?: RowClaim): string;
  /**
   * Works like `set` in the application's transaction, and selects one row. Writes and selects nothing unless `find`
   * has run in the same transaction, because the statement may have waited in the driver behind a COMMIT or ROLLBACK.
   */
  setWithin?(row: string, began: string, ms: number): string;
  /** Deletes the record, unless its `began` has changed since `find` returned it. */
  remove(row: string, began: string): string;
  /** Selects `now`, `name` and `began` of the existing records. If none exists, one row still has `now`. */
  findAll(database: Database, rows: readonly string[]): Promise<Result['rows']>;
  /** Runs `set` for different rows, and resolves with the names of the written rows. Must not wait long for a row. */
  setAll(database: Database, records: readonly DoneRecord[]): Promise<readonly string[]>;
}

/**
 * Records successful runs for the `once` option, in one extra row per key. The column `version` holds the run's
 * start time. `expires_at` and `used_at` both hold the record's expiry, so that the purge keeps the row until then.
 */
export class DoneWork {
  readonly #find: (request: { readonly row: string }) => Promise<Answer>;
  readonly #set: (record: DoneRecord) => Promise<Answer>;

  constructor(private readonly context: StrategyContext<DoneStatements>) {
    const { statements, hasLongBacklog } = context;
    this.#find = batched(context, {
      one: ({ row }) => this.#query(statements.find(row)),
      all: (requests) => this.#findAll(requests.map(({ row }) => row)),
      isWorthwhile: hasLongBacklog,
    });
    this.#set = batched(context, {
      one: ({ row, began, ms, lease }) => this.#query(statements.set(row, began, ms, lease)),
      all: (records) => this.#setAll(records),
      isWorthwhile: hasLongBacklog,
    });
  }

  async recall(key: string, holding?: Holding): Promise<Recollection> {
    const row = rowName('done', key);
    const find = (statements: DoneStatements): string => statements.find(row);
    const { rows } = await this.#run(key, find, holding, () => this.#find({ row }));
    const { now, began } = rows[0]!;
    return { now: Number(now) / 1_000, began: began === null ? undefined : Number(began) / 1_000 };
  }

  async remember(key: string, { began, ms }: { began: number; ms: number }, holding: Holding): Promise<void> {
    const { claim: lease } = ('grant' in holding ? holding.grant : {}) as Partial<LeaseGrant>;
    const record = { row: rowName('done', key), began: String(Math.round(began * 1_000)), ms: Math.ceil(ms) };

    try {
      const { statements } = this.context;
      if ('transaction' in holding && statements.setWithin) {
        const rows = await statementsIn(holding.transaction)(statements.setWithin(record.row, record.began, record.ms));
        if (rows.length === 0) throw endedEarly(key);
        return;
      }

      const set = (): string => statements.set(record.row, record.began, record.ms, lease);
      const setUnderLease = lease && (() => this.#set({ ...record, lease }));
      const { count } = await this.#run(key, set, holding, setUnderLease);
      if (lease && count === 0) throw new LockLostError(key, { reason: 'stolen' });
    } catch (error) {
      // In an aborted transaction, the commit reports the failure.
      if (this.context.dialect.diagnose(error) !== 'aborted') throw error;
    }
  }

  /**
   * Reads the record, then deletes it only if it is unchanged. The DELETE may wait, even beyond the timeout, for a
   * transaction that writes a newer record, and must not delete that record.
   */
  async forget(key: string): Promise<boolean> {
    const row = rowName('done', key);
    const { rows } = await this.#run(key, (statements) => statements.find(row));
    const { now, began, ends } = rows[0]!;
    if (began === null) return false;

    const isRemembered = Number(ends) > Number(now);
    try {
      await this.#run(key, (statements) => statements.remove(row, String(began)));
    } catch (error) {
      if (isRemembered) throw error; // failing to delete an expired record is harmless
    }
    return isRemembered;
  }

  /**
   * Runs a statement, in the transaction that holds the lock if there is one.
   *
   * @param send - sends the statement if there is no such transaction
   * @throws LockLostError if that transaction has ended
   */
  async #run(
    key: string,
    make: (statements: DoneStatements) => string,
    holding?: Holding,
    send = (): Promise<Answer> => this.#query(make(this.context.statements)),
  ): Promise<Answer> {
    const { context } = this;
    const sqlOf = (): string => make(context.statements); // lazy, because the table's schema may not be known yet

    if (holding && 'transaction' in holding) {
      const rows = await statementsIn(holding.transaction)(sqlOf());
      return { rows, count: rows.length };
    }

    const { transaction } = (holding?.grant ?? {}) as Partial<TransactionGrant>;
    if (!transaction) return untilAvailable(context, () => context.tables.use(send));

    const running = transaction.connection.query(sqlOf()).catch((cause: unknown) => {
      throw context.dialect.isRefusal(cause) ? cause : new LockLostError(key, { reason: 'session', cause });
    });
    const results = await withTimeout(context, running);
    return results[0]!;
  }

  /** Resolves with the answer that `DoneStatements.find` would give for each row. */
  async #findAll(rows: readonly string[]): Promise<ReadonlyMap<string, Answer>> {
    const { database, statements } = this.context;
    const found = await statements.findAll(database, rows);
    const records = new Map(found.map((record) => [record['name'], record]));
    const missing = { now: found[0]!['now'], began: null };
    return new Map(rows.map((row) => [row, { rows: [records.get(row) ?? missing], count: 1 }]));
  }

  /** Omits the records that were not written, because only `DoneStatements.set` can show that a lease is lost. */
  async #setAll(records: readonly DoneRecord[]): Promise<ReadonlyMap<string, Answer>> {
    const { database, statements } = this.context;
    const written = await statements.setAll(database, records);
    return new Map(written.map((row) => [row, { rows: [], count: 1 }]));
  }

  async #query(sql: string): Promise<Answer> {
    const [result] = await this.context.database.query(sql);
    return result!;
  }
}
