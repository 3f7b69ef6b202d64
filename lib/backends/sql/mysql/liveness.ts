import type { Connection, Database } from '../database/database';
import { textOf } from './sql';
import { type MysqlResult, Status } from './statement';
import { literal } from '../database/names';
import type { TransactionId } from '../transaction/statements';

/**
 * The `TransactionId.stamp` of a transaction that holds a shared lock.
 * With an exclusive lock, the stamp is the fencing token.
 */
export const SHARED = 'shared';
/** The `TransactionId.stamp` of a transaction that holds no lock. */
export const NOT_LOCKED = '';

const UNCOMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED';
/** These checks renew a lock, so they overtake the statements that wait for a connection. */
const URGENT = { isUrgent: true };

export class Liveness {
  constructor(private readonly names: { readonly table: string }) {}

  /**
   * Checks that the lock's transaction is still open. While it is, its fencing token is uncommitted: visible on the
   * transaction's own connection, but on no other. If the transaction wrote no token, any open transaction on the
   * connection passes this check. Only `MysqlTransaction.commit` or `commitVersioned` then detects that the lock's
   * transaction has ended and another has begun.
   */
  async ping(
    connection: Connection,
    { stamp }: TransactionId,
    row: string,
    database: Database,
  ): Promise<boolean | undefined> {
    if (stamp === NOT_LOCKED || stamp === SHARED) {
      const [result] = (await connection.query('DO 0')) as readonly MysqlResult[];
      const { status } = result!;
      return status === undefined ? undefined : (status & Status.inTransaction) !== 0;
    }

    const [ours, theirs] = await Promise.all([this.#fenceOf(connection, row), this.#fenceOf(database, row)]);
    return ours === stamp && theirs !== stamp;
  }

  async inspect(database: Database, { session, stamp }: TransactionId, row: string): Promise<boolean | undefined> {
    const [result] = await database.query(
      `SELECT COMMAND AS command FROM information_schema.PROCESSLIST WHERE ${isThread(session)}`,
      URGENT,
    );

    const [thread] = result!.rows;
    if (!thread || thread['command'] === 'Killed') return false;
    // An idle session is inconclusive: its last response may have been lost, and the server closes it once it has
    // idled for the ttl.
    if (!['Query', 'Execute'].includes(textOf(thread['command']))) return undefined;
    if (stamp === NOT_LOCKED) return true;
    if (stamp === SHARED) return this.#isLocked(database, row);

    // Check that our fencing token is written but uncommitted.
    // A locked row is no proof, since another transaction may hold it by now.
    const written = await this.#fenceOf(database, row, UNCOMMITTED);
    if (written !== stamp) return false;
    const committed = await this.#fenceOf(database, row);
    return committed !== stamp;
  }

  async #fenceOf(database: Pick<Database, 'query'>, row: string, before?: string): Promise<string | undefined> {
    const select = `SELECT fence FROM ${this.names.table} WHERE \`key\` = ${literal(row)}`;
    const [result] = await database.query(select, { ...URGENT, before });
    const [found] = result!.rows;
    return found && textOf(found['fence']);
  }

  async #isLocked(database: Database, row: string): Promise<boolean> {
    const where = `FROM ${this.names.table} WHERE \`key\` = ${literal(row)}`;
    const [free] = await database.query(`SELECT 1 ${where} FOR UPDATE SKIP LOCKED`, URGENT);
    if (free!.rows.length > 0) return false;
    const [known] = await database.query(`SELECT 1 ${where}`, URGENT);
    return known!.rows.length > 0;
  }
}

/**
 * A SQL expression that identifies a session.
 * Includes the server ID, since another server may reuse the thread ID after a failover.
 */
export const SESSION = "CONCAT(@@server_id, ':', CONNECTION_ID())";

export function isThread(session: string): string {
  const [server, thread] = session.split(':').map(BigInt);
  return `ID = ${thread} AND @@server_id = ${server}`;
}
