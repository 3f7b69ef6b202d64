import type { Holding, Recollection } from '../../core/backend';
import { LockLostError } from '../../core/errors';
import type { LeaseGrant } from '../kit/lease/grant';
import { untilAvailable, withTimeout } from '../kit/requests';
import { type RowClaim, rowName } from '../kit/row-names';
import type { Result } from './database/database';
import type { StrategyContext } from './database/strategy';
import type { TransactionGrant } from './transaction/transaction-grant';
import { statementsIn } from './within/application-transaction';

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
  /** Deletes the record, unless its `began` has changed since `find` returned it. */
  remove(row: string, began: string): string;
}

/**
 * Records successful runs for the `once` option, in one extra row per key. The column `version` holds the run's
 * start time. `expires_at` and `used_at` both hold the record's expiry, so that no version of nestlock purges the
 * row too early.
 */
export class DoneWork {
  constructor(private readonly context: StrategyContext<DoneStatements>) {}

  async recall(key: string, holding?: Holding): Promise<Recollection> {
    const find = (statements: DoneStatements): string => statements.find(rowName('done', key));
    const { rows } = await this.#run(key, find, holding);
    const { now, began } = rows[0]!;
    return { now: Number(now) / 1_000, began: began === null ? undefined : Number(began) / 1_000 };
  }

  async remember(key: string, { began, ms }: { began: number; ms: number }, holding: Holding): Promise<void> {
    const { claim: lease } = ('grant' in holding ? holding.grant : {}) as Partial<LeaseGrant>;
    const micros = String(Math.round(began * 1_000));

    try {
      const set = (statements: DoneStatements): string =>
        statements.set(rowName('done', key), micros, Math.ceil(ms), lease);
      const { count } = await this.#run(key, set, holding);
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
   * @throws LockLostError if that transaction has ended
   */
  async #run(
    key: string,
    make: (statements: DoneStatements) => string,
    holding?: Holding,
  ): Promise<Pick<Result, 'rows' | 'count'>> {
    const { context } = this;
    const sqlOf = (): string => make(context.statements); // lazy, because the table's schema may not be known yet

    if (holding && 'transaction' in holding) {
      const rows = await statementsIn(holding.transaction)(sqlOf());
      return { rows, count: rows.length };
    }

    const { transaction } = (holding?.grant ?? {}) as Partial<TransactionGrant>;
    if (!transaction) {
      const run = () => context.tables.use(() => context.database.query(sqlOf()));
      const results = await untilAvailable(context, run);
      return results[0]!;
    }

    const running = transaction.connection.query(sqlOf()).catch((cause: unknown) => {
      throw context.dialect.isRefusal(cause) ? cause : new LockLostError(key, { reason: 'session', cause });
    });
    const results = await withTimeout(context, running);
    return results[0]!;
  }
}
