import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { SqlStrategy } from '../../../lib/backends/sql/database/options';
import type { LockEvent } from '../../../lib/core/holding/events';
import type { Lock } from '../../../lib/core/lock';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import { Worker } from '../../support/processes/worker';
import { type ProxyOptions, startProxy, type TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import type { Database, Options, Row, SqlServer, UserConnection, UserPool } from './databases';

/** The TTL of locks that a test lets expire, in ms. */
export const TTL = 1_000;
export const STRATEGIES: readonly SqlStrategy[] = ['lease', 'transaction', 'optimistic'];
/** The strategies that give the critical section a transaction to write through. */
export const TRANSACTIONAL: readonly SqlStrategy[] = ['transaction', 'optimistic'];
/** The strategies that provide mutual exclusion. */
export const EXCLUSIVE: readonly SqlStrategy[] = ['lease', 'transaction'];
export const TEST_TABLES = [
  'CREATE TABLE writes (word varchar(99))',
  'CREATE TABLE counters (name varchar(99) PRIMARY KEY, number int NOT NULL)',
];

export const insert = (word: string): string => `INSERT INTO writes VALUES ('${word}')`;
export const increment = (name: string): string => `UPDATE counters SET number = number + 1 WHERE name = '${name}'`;

const DEFAULTS = { ttl: '30s', waitTimeout: '25s', maxLocalHandoffs: 0 } as const;

type Init = Partial<LockServiceInit>;

const toClose: (() => Promise<unknown>)[] = [];

/** Registers a cleanup function to run after the test. */
export function closeLater(close: () => Promise<unknown>): void {
  toClose.push(close);
}

const contended: string[] = [];
const onContended = (event: unknown): void => void contended.push((event as LockEvent).key);
// Subscribes only while this test file runs, because diagnostics channels are shared by all test files in the same process.
beforeAll(() => subscribe('nestlock:contended', onContended));
afterAll(() => void unsubscribe('nestlock:contended', onContended));

/** A database for the tests of a describe block. */
export class Fixture {
  constructor(
    readonly database: Database,
    readonly server: SqlServer,
  ) {}

  /** Opens a service on a backend with these options. */
  async service(options: Options = {}, init: Init = {}): Promise<LockService> {
    const service = this.unopened(options, init);
    await service.open();
    return service;
  }

  unopened(options: Options = {}, init: Init = {}): LockService {
    const backend = this.database.backend(this.optionsFor(options));
    const service = new LockService({ backend, ...DEFAULTS, warn: () => {}, ...init });
    toClose.push(() => service.close());
    return service;
  }

  /** Starts a child process with its own service. */
  async worker(options: Options = {}, init: Init = {}, env: NodeJS.ProcessEnv = {}): Promise<Worker> {
    const choice = this.database.choice(this.optionsFor(options));
    const worker = await Worker.start(choice, { ...DEFAULTS, ...init }, env);
    toClose.push(async () => {
      await worker.close();
      expect(worker.uncaught).toEqual([]);
    });
    return worker;
  }

  async proxy(options?: ProxyOptions): Promise<TcpProxy> {
    const proxy = await startProxy(this.server, options);
    toClose.push(() => proxy.close());
    return proxy;
  }

  /** Creates an application pool, which is closed after the test. */
  pool(size: number, url = this.server.url): UserPool {
    const pool = this.database.pool(url, size);
    toClose.push(() => pool.end());
    return pool;
  }

  /** Runs the statements directly on the server, as an operator would, and returns the rows of the last one. */
  async query(...statements: readonly string[]): Promise<Row[]> {
    let rows: Row[] = [];
    for (const sql of statements) rows = await this.server.query(sql);
    return rows;
  }

  async write(lock: Lock, word: string): Promise<void> {
    await this.database.through(lock, insert(word));
  }

  /** Returns the values that have been committed to the test table `writes`. */
  async written(): Promise<string[]> {
    return (await this.query('SELECT word FROM writes ORDER BY word')).map(({ word }) => String(word));
  }

  async connectionOf(lock: Lock): Promise<unknown> {
    const [me] = await this.database.through(lock, this.database.connectionIdQuery);
    return me!['id'];
  }

  /** Kills the connections, and ignores those that are already closed. */
  async kill(...ids: readonly unknown[]): Promise<void> {
    for (const id of ids) await this.query(this.database.kill(id)).catch(() => undefined);
  }

  /** Returns the connection ids that a query such as `database.sessions`, `database.transactions` or `database.waiting` selects. */
  async ids(...of: readonly string[]): Promise<unknown[]> {
    return (await this.query(...of)).map(({ id }) => id);
  }

  /** Waits until exactly `count` connections wait for a row lock, and returns their ids. */
  async waiting(count = 1): Promise<unknown[]> {
    return until(`${count} that wait for a row`, async () => {
      const ids = await this.ids(this.database.waiting);
      return ids.length === count && ids;
    });
  }

  /** Waits until a matching statement waits for a lock. A statement that is merely active may not have read any row yet. */
  async blocked(pattern: RegExp): Promise<void> {
    await until(`the blocked statement ${pattern}`, async () => {
      const statements = await this.query(this.database.blocked);
      return statements.some(({ query }) => pattern.test(String(query)));
    });
  }

  /** Waits until no transaction is open. */
  async untilNoTransactions(): Promise<void> {
    await until(
      'the end of all transactions',
      async () => (await this.ids(...this.database.transactions)).length === 0,
    );
  }

  /** Kills the server or shuts it down, and starts it again. */
  async restart(how: 'SIGKILL' | 'orderly'): Promise<void> {
    const { server } = this;
    if (how === 'SIGKILL') await server.kill();
    else process.kill(server.pid, this.database.stopSignal);
    await until('the end of the server', () => !server.running);
    await server.start();
  }

  private optionsFor(options: Options): Options {
    return { commandTimeout: '10s', ...(options.pool === undefined && { url: this.server.url }), ...options };
  }
}

/** Starts a server for the tests of a describe block. After each test, checks that no transaction or connection remains. */
export function useDatabase(database: Database, options: Parameters<Database['start']>[0] = {}): () => Fixture {
  let fixture: Fixture;
  beforeAll(async () => {
    fixture = new Fixture(database, await database.start(options));
    await fixture.query(...TEST_TABLES);
  });
  afterEach(async () => {
    if (!fixture) return;
    contended.length = 0;
    const failures: unknown[] = [];
    const note = (error: unknown): unknown => failures.push(error);
    const none = async (...sql: string[]): Promise<boolean> => (await fixture.query(...sql)).length === 0;
    await until('the end of all transactions', () => none(...database.transactions), 20_000).catch(note);
    for (const close of toClose.splice(0).reverse()) await close().catch(note);
    await until('the end of all connections', () => none(database.sessions), 20_000).catch(note);
    await fixture.query('DELETE FROM writes', 'DELETE FROM counters');
    if (failures.length > 0) throw failures[0];
  });
  afterAll(() => fixture?.server.stop());
  return () => fixture;
}

/** Runs `work` in an application transaction, and commits or rolls back as an ORM does. */
export async function transactionOn<T>(connection: UserConnection, begin: string, work: () => Promise<T>): Promise<T> {
  try {
    for (const sql of begin.split('; ')) await connection.query(sql);
    const result = await work();
    await connection.query('COMMIT');
    return result;
  } catch (error) {
    await connection.query('ROLLBACK').catch(() => undefined);
    throw error;
  } finally {
    connection.release();
  }
}

/** Waits until `count` acquisitions of this process have had to wait for the key. */
export async function waited(key: string, count = 1): Promise<void> {
  await until(`${count} who wait for ${key}`, () => {
    return contended.filter((each) => each === `nestlock:${key}`).length >= count;
  });
}

/** Returns the duration of the action, in ms. */
export async function timed(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}

/** Creates a promise, `opened`, that resolves when `open` is called. */
export function gate(): { readonly opened: Promise<void>; open(): void } {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}
