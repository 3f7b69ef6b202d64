import type { Socket } from 'node:net';

export interface Result {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** How many rows were changed or returned. */
  readonly count: number;
  /** MySQL only: the value of LAST_INSERT_ID(…). */
  readonly insertId?: bigint;
}

interface DriverConnection {
  on(event: string, listener: (cause?: Error) => void): unknown;
  removeListener(event: string, listener: (cause?: Error) => void): unknown;
}

/** A connection that is checked out from a pool until `release` or `discard` is called. */
export abstract class Connection<Client extends DriverConnection = DriverConnection> {
  /**
   * True if the connection is new, or a statement has succeeded since checkout.
   * Otherwise it may be dead or have changed settings.
   */
  isFresh = false;
  failure: Error | undefined;
  /** The server's id of the session, once a transaction has read it. */
  session: string | undefined;
  /** Called once, when the connection is released, is discarded or fails. */
  onEnd: ((isBroken: boolean) => void) | undefined;
  #lossListener: ((cause: Error) => void) | undefined;
  #isReturned = false;

  /** @param client - the driver's connection. The pool returns the same object each time */
  constructor(readonly client: Client) {
    client.on('error', this.#fail);
    client.on('end', this.#fail);
  }

  /** Returns the client as `transactionOf` hands it to users: with the driver's callback API or its promise API. */
  abstract asGiven(client: Client): unknown;
  /**
   * Whether any statement is running on the connection, including the user's.
   * `undefined` if the driver does not expose this.
   */
  abstract readonly isBusy: boolean | undefined;
  /**
   * Emits the event on the application's pool, so that its listeners can configure the connection, for example for the
   * current tenant. `acquire` is emitted when a critical section first asks for its transaction, and `release` when
   * that critical section ends.
   */
  abstract announce(event: 'acquire' | 'release', application: object): void;
  /**
   * Runs SQL, and resolves with one result per statement. Not every driver accepts several statements.
   * Can be called without `this`.
   */
  abstract readonly query: (sql: string) => Promise<readonly Result[]>;
  /** The driver's socket, if the driver exposes it. */
  protected abstract readonly stream: Partial<Socket> | undefined;
  /** Returns the connection to its pool, or closes the connection if it is broken. */
  protected abstract giveBack(isBroken: boolean): void;

  /** Whether the connection was released or discarded, or has failed. */
  get hasEnded(): boolean {
    return this.#isReturned || this.failure !== undefined;
  }

  /**
   * Calls the listener once when the connection is lost, or immediately if it is already lost.
   * Replaces the previous listener.
   */
  whenLost(listener: (cause: Error) => void): void {
    if (this.failure) listener(this.failure);
    else this.#lossListener = listener;
  }

  /**
   * Destroys the socket, so that running statements reject with `cause`. Otherwise they would wait for an unresponsive
   * server until TCP times out, which takes many minutes. The caller must still call `discard`.
   */
  break(cause: Error): void {
    this.stream?.destroy?.(cause);
  }

  release(): void {
    this.#return(this.failure !== undefined);
  }

  /** Closes the connection, which rolls back any open transaction. */
  discard(): void {
    this.#return(true);
  }

  #return(isBroken: boolean): void {
    if (this.#isReturned) return;
    this.#isReturned = true;

    try {
      this.giveBack(isBroken);
    } finally {
      this.client.removeListener('end', this.#fail);
      // A broken client may still emit errors, which need a listener.
      if (!isBroken) this.client.removeListener('error', this.#fail);
      if (!this.failure) this.onEnd?.(isBroken);
    }
  }

  readonly #fail = (cause?: Error): void => {
    if (this.hasEnded) return;
    this.failure = cause ?? new Error('The server has closed the connection');
    this.onEnd?.(true);
    this.#lossListener?.(this.failure);
  };
}

export interface StatementDetails {
  /** MySQL only: a statement to send first on the same connection. */
  readonly before?: string | undefined;
  /**
   * The parameter values. A statement with values is prepared, if the server and any pooler allow it. MySQL's
   * placeholder is `?`. PostgreSQL's placeholders start at `$2`, because `$1` is reserved for the row lock
   * timeout, in ms.
   */
  readonly values?: readonly (string | null)[];
  /** Whether the statement renews locks, and therefore gets the next free connection before other statements. */
  readonly isUrgent?: boolean;
}

export interface Database {
  /** Runs a statement on any connection, outside transactions. */
  query(sql: string, details?: StatementDetails): Promise<readonly Result[]>;
  /**
   * Runs several statements on one connection.
   * The callback receives the connection and the timeout for all statements, in ms.
   */
  use<T>(statements: (connection: Connection, ms: number) => Promise<T>): Promise<T>;
  /** Works like `use`, but each statement has its own timeout. */
  sequence<T>(statements: (connection: Pick<Connection, 'query'>) => Promise<T>): Promise<T>;
  /** Checks out a connection, and first runs `statements` on it. The caller must release or discard the connection. */
  connect(statements?: (connection: Connection) => Promise<void>): Promise<Connection>;
  close(): Promise<void>;
}
