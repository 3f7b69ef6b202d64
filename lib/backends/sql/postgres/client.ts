// eslint-disable-next-line @typescript-eslint/no-explicit-any -- only `any` is compatible with Node's EventEmitter
type Listener = (...args: any[]) => void;

/** The members of a `pg` 8 client that nestlock uses. */
export interface PostgresClient {
  /** Runs a statement. */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- the caller knows the type of the rows
  query(text: string, values?: readonly any[]): Promise<any>;
  /** Adds an event listener. */
  on(event: string, listener: Listener): unknown;
  /** Removes an event listener. */
  removeListener(event: string, listener: Listener): unknown;
}

/** A client checked out from a `pg` pool. */
export interface PostgresPoolClient extends PostgresClient {
  /** Returns `'T'` or `'E'` inside a transaction. Absent in older versions of `pg`. */
  getTransactionStatus?(): string | null;
  /** Returns the client to the pool, or closes it if `error` is truthy. */
  release(error?: Error | boolean): void;
}

/** The members of a `pg` `Pool` that nestlock uses. */
export interface PostgresPool {
  /** Checks out a client. */
  connect(callback: (error: Error | undefined, client: PostgresPoolClient | undefined) => void): void;
  /** Adds an event listener. */
  on(event: string, listener: Listener): unknown;
  /** Emits an event. */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in Node's EventEmitter
  emit?(event: string, ...args: any[]): unknown;
  /** The settings, including the pool size. */
  readonly options?: { readonly max?: number };
  /** The number of clients in the pool. */
  readonly totalCount: number;
}
