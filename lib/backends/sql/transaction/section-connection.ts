import { LockConfigError, type LockLostError } from '../../../core/errors';
import { emitWarning } from '../../../core/input/checks';
import { withTimeout } from '../../kit/requests';
import type { RowClaim } from '../../kit/row-names';
import { messageOf } from '../../kit/unavailable';
import { poolBehind } from '../database/data-source';
import type { Connection } from '../database/database';
import type { Connections } from './connections';
import { LateStatements } from './late-statements';
import { sectionClient } from './section-client';
import type { TransactionContext, TransactionId } from './statements';

/** How long a call waits for its late statements, in ms. Slower ones continue in the background. */
const LATE_STATEMENT_WAIT = 250;

const CHANGES_SETTING = /^\s*set\b/i;

const SECTION_ENDED =
  'This statement was not sent, since its critical section and the transaction of the lock have ended. ' +
  'Await all statements.';

export type TransactionEnd = 'committed' | 'rolledBack';

export interface SectionConnectionInit {
  readonly context: TransactionContext;
  readonly connections: Connections;
  readonly connection: Connection;
  readonly id: TransactionId;
  readonly claim: RowClaim;
  /** All keys of the call. */
  readonly keys: readonly string[];
}

/** Lends a connection to a critical section, and takes the connection back after the last statement. */
export class SectionConnection {
  readonly late = new LateStatements();
  #client: object | undefined;
  #isOver = false;
  /** Whether a SET came too late to be sent. A setting that it should have reset must not reach the next lock. */
  #hasRejectedSetting = false;
  /** The transaction of the running late statement, if that statement will be rolled back. */
  #lateTransaction: TransactionId | undefined;

  /** @param lostError - returns the error with which statements fail once the lock is lost */
  constructor(
    private readonly init: SectionConnectionInit,
    private readonly lostError: () => LockLostError | undefined,
  ) {}

  /** The driver's connection, wrapped so that the critical section cannot end the transaction. */
  get client(): object {
    if (!this.#client) {
      const { context, connection } = this.init;
      this.#client = sectionClient(connection.client, context.statements.implicitCommits, {
        late: this.late,
        checkOpen: (sql) => this.#checkOpen(sql),
      });
      // Emit the event here, so that the pool's listeners run in the critical section's async context.
      this.#announce('acquire');
    }
    return this.#client;
  }

  /** Whether the critical section has asked for the connection. */
  get isUsed(): boolean {
    return this.#client !== undefined;
  }

  /** Whether `release` or `discard` was called. From then on, new statements are rejected. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /**
   * Runs the late statements, and passes the connection on to the next lock.
   *
   * @param canReuse - `false` closes the connection instead
   */
  async release(end: TransactionEnd, canReuse: boolean): Promise<void> {
    const { context, connections, keys } = this.init;
    this.#rejectNewStatements();
    if (this.late.isEmpty) {
      this.#passOn(canReuse);
      return;
    }

    let cancel!: (reason: Error) => void;
    const running = new Promise<void>((resolve, reject) => {
      cancel = reject;
      this.#runLateStatements(end).then(resolve, reject);
    });
    const ended = running.then(
      () => this.#passOn(canReuse && !this.#hasRejectedSetting),
      (error: unknown) => this.#abandonLateStatements(end, error),
    );

    connections.addLateWork({ keys, isRolledBack: end === 'rolledBack', ended, cancel });
    await withTimeout(context, ended, LATE_STATEMENT_WAIT).catch(() => undefined);
  }

  /** Closes the connection, which rolls back an open transaction, and rejects all statements. */
  discard(): void {
    if (this.#isOver) return;

    this.#rejectNewStatements();
    this.#close();
  }

  #runLateStatements(end: TransactionEnd): Promise<void> {
    const { context, connection, claim } = this.init;
    const { statements, commandTimeout } = context;
    const running = end === 'committed' ? statements.commitLate(connection, this.late) : this.#rollBackEach();
    const ms = Math.max(claim.ttl, commandTimeout);
    return context.timeouts.limit(ms, running, () => new Error(`it did not end within ${ms} ms`));
  }

  async #rollBackEach(): Promise<void> {
    const { context, connection, id, claim } = this.init;
    while (!this.late.isEmpty) {
      this.#lateTransaction = await context.statements.beginLate(connection, id, claim.ttl);
      this.late.sendNext();
      await context.statements.rollback(connection);
    }
  }

  async #abandonLateStatements(end: TransactionEnd, cause: unknown): Promise<void> {
    const { context } = this.init;
    this.#close();
    if (end === 'committed') await warnOfUnknownOutcome(cause);
    if (!this.#lateTransaction) return;

    // The server does not notice the closed connection while the statement runs, and would keep its row locks.
    const killing = context.statements.kill(context.database, this.#lateTransaction);
    await withTimeout(context, killing).catch(() => undefined);
  }

  #rejectNewStatements(): void {
    this.#isOver = true;
    this.late.isDeferring = false;
  }

  #close(): void {
    this.init.connections.discard(this.init.connection);
    this.late.sendAll(); // the driver rejects these statements, since its connection is closed
  }

  #passOn(canReuse: boolean): void {
    const { connections, connection } = this.init;
    if (this.isUsed) this.#announce('release');
    if (canReuse) connections.release(connection);
    else connections.discard(connection);
  }

  #checkOpen(sql: string): void {
    const error = this.init.connection.failure && this.lostError();
    if (error) throw error;
    if (!this.#isOver) return;

    this.#hasRejectedSetting ||= CHANGES_SETTING.test(sql);
    throw new LockConfigError(SECTION_ENDED);
  }

  #announce(event: 'acquire' | 'release'): void {
    const { context, connection } = this.init;
    const application = context.pool && poolBehind(context.pool);
    if (application) connection.announce(event, application);
  }
}

/** Warns because the call has succeeded, and nothing may be waiting for the statement's error. */
async function warnOfUnknownOutcome(cause: unknown): Promise<void> {
  emitWarning(
    'TRANSACTION',
    `An unawaited statement may not have been committed (${messageOf(cause)}). ` +
      'The transaction of its lock was committed. Await all statements in the critical section.',
  );
  // Node.js prints warnings in the next tick, but Nest terminates the process directly after its shutdown.
  await new Promise((resolve) => process.nextTick(resolve));
}
