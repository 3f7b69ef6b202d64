// Serves the example of "Disconnects and timeouts" in handlers.md. The test fires the timeout, and can stop the method at a statement.
import { type ModuleMetadata, type NestInterceptor } from '@nestjs/common';
import { LockModule, LockService } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { VirtualTimeScheduler } from 'rxjs';
import { DataSource, type QueryRunner } from 'typeorm';
import { closeLater, gate, moduleOf, serve } from '../../nest/support';
import { blockWith } from '../pages';
import { run } from '../run';

export const KEY = 'account:7';
export const PAGE_LIMIT = "SET LOCAL statement_timeout = '4s'";
const TRANSACTION_LOCK = 'await this.ledger.acquireWithin(tx, `account:${id}`);';

export interface Database {
  readonly type: 'postgres' | 'mariadb';
  readonly url: string;
}

export interface BankOptions {
  /** Keeps the page's call of `acquireWithin`. By default, it is removed, because it would hide a lease that ends too early. */
  readonly hasTransactionLock?: boolean;
  readonly replace?: Record<string, string>;
  /** Replaces the page's interceptor, which is the argument. */
  readonly arrange?: (timeout: NestInterceptor) => Record<'global' | 'controller', NestInterceptor[]>;
  /** Returns further imports. The argument is a module that exports the `DataSource`. */
  readonly imports?: (database: ReturnType<typeof moduleOf>) => NonNullable<ModuleMetadata['imports']>;
  /** Options for the driver's pool. */
  readonly extra?: object;
}

export type Bank = Awaited<ReturnType<typeof startBank>>;

/** Returns the statement that limits the duration of the following statements. */
export function limitStatement({ type }: Database, seconds: number): string {
  return type === 'postgres' ? `SET LOCAL statement_timeout = '${seconds}s'` : `SET max_statement_time = ${seconds}`;
}

function loadPage(database: Database, replace: BankOptions['replace'], test: object) {
  const placeholders: Record<string, string> = database.type === 'mariadb' ? { $1: '?', $2: '?' } : {};
  return run(blockWith('docs/guide/handlers.md', 'AccountsController'), {
    modules: { test },
    replace: {
      'first: 5_000': "first: 1, scheduler: require('test').scheduler",
      [PAGE_LIMIT]: limitStatement(database, 600), // for busy machines
      ...placeholders,
      ...replace,
    },
  });
}

/** Starts an instance. Its pool has one connection, so that a leaked connection or transaction affects the next request. */
export async function startBank(database: Database, options: BankOptions = {}) {
  const { hasTransactionLock, arrange, imports, extra } = options;
  const replace = { ...(!hasTransactionLock && { [TRANSACTION_LOCK]: '' }), ...options.replace };
  const scheduler = new VirtualTimeScheduler();
  const { TimeoutInterceptor } = await loadPage(database, {}, { scheduler });
  const interceptors = arrange?.(new TimeoutInterceptor());
  const rearranged = interceptors && { '(TimeoutInterceptor)': "(...require('test').controller)" };
  const page = await loadPage(database, { ...replace, ...rearranged }, { scheduler, ...interceptors });

  const source = await new DataSource({ ...database, poolSize: 1, extra }).initialize();
  const hooks = new Map<string, (runner: QueryRunner) => unknown>();
  source.subscribers.push({
    async beforeQuery({ query, queryRunner }) {
      if (query.includes('nestlock')) return;

      const verb = query.split(' ')[0]!;
      const hook = hooks.get(verb);
      hooks.delete(verb);
      await hook?.(queryRunner);
    },
  });

  const createBackend = database.type === 'postgres' ? postgresBackend : mysqlBackend;
  const backend = createBackend({ url: database.url, commandTimeout: '1m' });
  const lockModule = LockModule.forRoot({ backend, ttl: '3m', waitTimeout: '2m' });
  const ledgerBackend = createBackend({ url: database.url, commandTimeout: '1m', strategy: 'transaction' });
  const ledgerModule = LockModule.forRoot({ instance: 'ledger', backend: ledgerBackend, waitTimeout: '2m' });
  const sourceModule = moduleOf({ providers: [{ provide: DataSource, useValue: source }], exports: [DataSource] });
  const { app, url } = await serve(
    {
      imports: [sourceModule, ledgerModule, lockModule, ...(imports?.(sourceModule) ?? [])],
      controllers: [page['AccountsController']],
    },
    { prepare: (created) => created.useGlobalInterceptors(...(interceptors?.global ?? [])) },
  );
  closeLater({ close: () => source.destroy() });
  const locks = app.get(LockService);

  /** Resolves when the method is about to send its next statement with this verb. The statement waits for `hook`. */
  function before(verb: string, hook?: (runner: QueryRunner) => unknown): Promise<void> {
    const reached = gate();
    hooks.set(verb, (runner) => {
      reached.open();
      return hook?.(runner);
    });
    return reached.passed;
  }

  async function deposit(signal: AbortSignal | null = null): Promise<number> {
    const headers = { connection: 'close' };
    const response = await fetch(`${url}/accounts/7/deposits`, { method: 'POST', headers, signal });
    await response.arrayBuffer();
    return response.status;
  }

  /** Waits until the lock and the pool's connection are free. */
  const untilIdle = () => locks.run(KEY, () => source.query('SELECT 1'));

  return { locks, scheduler, before, deposit, untilIdle };
}

/** Creates the tables, and returns a connection from which the test reads and blocks them. */
export async function openTables(database: Database) {
  const source = await new DataSource(database).initialize();
  await source.query('CREATE TABLE account AS SELECT 7 AS id, 0 AS balance');
  await source.query('CREATE TABLE deposit (account_id int)');

  async function reset(): Promise<void> {
    await source.query('UPDATE account SET balance = 0');
    await source.query('DELETE FROM deposit');
  }

  async function totals(): Promise<{ balance: number; deposits: number }> {
    const [row] = await source.query('SELECT balance, (SELECT count(*) FROM deposit) AS deposits FROM account');
    return { balance: Number(row.balance), deposits: Number(row.deposits) };
  }

  /** Makes writes to the table wait. Returns a function that lets them continue. */
  async function block(table: string): Promise<() => Promise<void>> {
    const runner = source.createQueryRunner();
    await runner.startTransaction();
    const isPostgres = database.type === 'postgres';
    await runner.query(isPostgres ? `LOCK TABLE ${table} IN SHARE MODE` : `SELECT * FROM ${table} FOR UPDATE`);
    return async () => {
      await runner.commitTransaction();
      await runner.release();
    };
  }

  return { source, reset, totals, block };
}

export type Tables = Awaited<ReturnType<typeof openTables>>;
