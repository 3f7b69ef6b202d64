import type { Socket } from 'node:net';
import { Connection, type Result } from '../database/database';
import type { PostgresPool, PostgresPoolClient } from './client';

/** pg's result of one statement. For several statements, it returns a list. */
interface PgResult {
  readonly rows: readonly Record<string, unknown>[];
  readonly rowCount: number | null;
}

/** The maximum timer delay, in ms. Overrides the pool's "query_timeout", which would abort a wait for a lock. */
const NO_TIMEOUT = 2 ** 31 - 1;

/** Type parsers that return all columns as strings, overriding the application's parsers. */
const TEXT = { getTypeParser: () => String };

export class PostgresConnection extends Connection<PostgresPoolClient> {
  readonly #release = this.client.release; // saved, because pg replaces `client.release` on each checkout
  /** The last statement that nestlock has sent. */
  statement = '';
  #isUnconfirmed = false;
  /**
   * Detects a cancelled wait for a synchronous standby.
   * The server then only sends a warning, and reports the commit as successful.
   */
  readonly #onNotice = ({ routine }: { routine?: string }): void => {
    this.#isUnconfirmed ||= routine === 'SyncRepWaitForLSN';
  };

  constructor(client: PostgresPoolClient) {
    super(client);
    client.on('notice', this.#onNotice);
  }

  asGiven(client: PostgresPoolClient): PostgresPoolClient {
    return client;
  }

  announce(event: 'acquire' | 'release', application: PostgresPool): void {
    if (event === 'acquire') application.emit?.(event, this.client);
    else application.emit?.(event, undefined, this.client); // pg passes an error, if any, before the client
  }

  get isBusy(): boolean | undefined {
    const { readyForQuery } = this.client as { readyForQuery?: unknown };
    return typeof readyForQuery === 'boolean' ? !readyForQuery : undefined;
  }

  readonly query = (sql: string): Promise<readonly Result[]> => this.execute(sql);

  /** @param prepared - the name and the values of a prepared statement */
  async execute(sql: string, prepared?: { name: string; values: unknown[] }): Promise<readonly Result[]> {
    if (!this.hasEnded) this.statement = sql;

    const { connectionParameters } = this.client as { connectionParameters?: { query_timeout?: unknown } };
    const limit = connectionParameters?.query_timeout ? { query_timeout: NO_TIMEOUT } : {};
    const answer: unknown = await this.client.query({ text: sql, types: TEXT, ...limit, ...prepared } as never);

    if (this.#isUnconfirmed) throw new Error('the synchronous standby has not confirmed the commit');
    return resultsOf(answer);
  }

  protected get stream(): Partial<Socket> | undefined {
    return (this.client as { connection?: { stream?: Partial<Socket> } }).connection?.stream;
  }

  protected giveBack(isBroken: boolean): void {
    this.client.removeListener('notice', this.#onNotice);
    this.#release(isBroken);
  }
}

function resultsOf(answer: unknown): readonly Result[] {
  const results = (Array.isArray(answer) ? answer : [answer]) as readonly PgResult[];
  return results.map(({ rows, rowCount }) => ({ rows, count: rowCount ?? rows.length }));
}
