// eslint-disable-next-line @typescript-eslint/no-explicit-any -- only `any` is compatible with Node's EventEmitter
type Listener = (...args: any[]) => void;
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- the caller knows the type of the rows
type Answer = any;

/** The members of a pooled `mysql2` 3 connection that nestlock uses. */
export interface MysqlConnectionOfPool {
  /** Runs a statement. */
  query(options: { sql: string; values?: Answer }, callback: (error: Error | null, answer: Answer) => void): unknown;
  /** Runs a prepared statement. */
  execute(options: { sql: string; values?: Answer }, callback: (error: Error | null, answer: Answer) => void): unknown;
  /** Returns the promise-based connection. */
  promise(): unknown;
  /** Adds an event listener. */
  on(event: string, listener: Listener): unknown;
  /** Removes an event listener. */
  removeListener(event: string, listener: Listener): unknown;
  /** Returns the connection to the pool. */
  release(): void;
  /** Closes the connection. */
  destroy(): void;
  /** The connection ID on the server. */
  readonly threadId?: number | null;
}

/** The members of a pooled `mysql2/promise` connection that nestlock uses. */
export interface MysqlPromiseConnectionOfPool {
  /** Runs a statement. */
  query(sql: string, values?: Answer): Promise<[Answer, Answer]>;
  /** Runs a prepared statement. */
  execute(sql: string, values?: Answer): Promise<[Answer, Answer]>;
  /** Returns the connection to the pool. */
  release(): void;
  /** Closes the connection. */
  destroy(): void;
}

/** The members of a `mysql2` pool that nestlock uses. */
export interface MysqlCallbackPool {
  /** Checks out a connection. */
  getConnection(callback: (error: Error | null, connection: MysqlConnectionOfPool) => void): void;
  /** Returns the promise-based pool. */
  promise(): unknown;
}

/** The members of a `mysql2/promise` pool that nestlock uses. */
export interface MysqlPromisePool {
  /** Checks out a connection. */
  getConnection(): Promise<MysqlPromiseConnectionOfPool>;
  /** The underlying callback-based pool. */
  readonly pool: MysqlCallbackPool;
}

/** A connection pool from `mysql2` or `mysql2/promise`. */
export type MysqlPool = MysqlCallbackPool | MysqlPromisePool;

export function isPromisePool(value: unknown): value is MysqlPromisePool {
  return hasConnections(value) && isCallbackPool((value as Partial<MysqlPromisePool>).pool);
}

export function isCallbackPool(value: unknown): value is MysqlCallbackPool {
  const { promise, config } = (value ?? {}) as Partial<MysqlCallbackPool> & { config?: unknown };
  return hasConnections(value) && typeof promise === 'function' && typeof config === 'object';
}

function hasConnections(value: unknown): boolean {
  return typeof (value as Partial<MysqlPool> | null | undefined)?.getConnection === 'function';
}
