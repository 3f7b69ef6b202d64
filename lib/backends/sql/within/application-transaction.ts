import { show } from '../../../core/input/checks';
import { LockConfigError } from '../../../core/errors';
import type { Result } from '../database/database';

/** Runs one statement without parameters in a transaction that the application has begun. */
export type Statements = (sql: string) => Promise<Result['rows']>;

type Client = Readonly<Record<string, (...given: unknown[]) => PromiseLike<unknown>>>;
type Run = (sql: string, values?: readonly unknown[]) => PromiseLike<unknown>;
type RunOn = (client: Client, ...statement: Parameters<Run>) => PromiseLike<unknown>;

/** Whatever the options of the pool. */
const onMysql2: RunOn = (client, sql, ...values) =>
  client['query']!({ sql, rowsAsArray: false, nestTables: false }, ...values);

/** How each client runs a statement, by a method that the clients below do not have. The order matters. */
const CLIENTS: readonly (readonly [method: string, run: RunOn])[] = [
  ['$queryRawUnsafe', (prisma, sql, values = []) => prisma['$queryRawUnsafe']!(sql, ...values)],
  ['promise', (mysql2, ...statement) => onMysql2((mysql2 as unknown as { promise(): Client }).promise(), ...statement)], // with callbacks
  ['changeUser', onMysql2],
  ['unsafe', (postgresJs, ...statement) => postgresJs['unsafe']!(...statement)],
  ['raw', (knex, sql, ...values) => knex['raw']!(withQuestionMarks(sql), ...values)],
  ['executeQuery', (kysely, ...statement) => kysely['executeQuery']!(compiled(...statement))],
  ['query', (client, ...statement) => client['query']!(...statement)], // TypeORM, pg
  ['fork', (mikroOrm, sql, ...values) => mikroOrm['execute']!(withQuestionMarks(sql), ...values)],
  ['execute', (drizzle, sql, params) => drizzle['execute']!(params ? { getSQL: () => queryOf(sql, params) } : sql)],
];

/** `$queryRawUnsafe` does not return how many rows were changed. */
const CHANGING: typeof CLIENTS = [
  ['$executeRawUnsafe', (prisma, sql, values = []) => prisma['$executeRawUnsafe']!(sql, ...values)],
  ...CLIENTS,
];

/**
 * @param transaction - the handle of any client or mapper, or a function that runs a statement
 * @param caller - the public function, for messages
 * @throws LockConfigError
 */
export function statementsIn(
  transaction: unknown,
  caller = 'acquireWithin()',
): (...statement: Parameters<Run>) => ReturnType<Statements> {
  const run = runnerOf(transaction, caller, CLIENTS);
  return async (...statement) => rowsOf(await run(...statement));
}

/** Like `statementsIn`, for statements that change rows, in MySQL. Resolves with the number of changed rows. */
export function changesIn(transaction: unknown, caller: string): (...statement: Parameters<Run>) => Promise<number> {
  const run = runnerOf(transaction, caller, CHANGING);
  return async (...statement) => {
    const answer = await run(...statement);
    const count = typeof answer === 'number' ? answer : countIn(answer);
    if (count !== undefined) return Number(count);
    throw new LockConfigError(
      `Expected the function passed to ${caller} to return the driver's result, got ${show(answer)}.`,
    );
  };
}

function runnerOf(transaction: unknown, caller: string, clients: typeof CLIENTS): Run {
  const client = (transaction ?? {}) as Client;
  const known = clients.find(([method]) => typeof client[method] === 'function');
  if (known) return (...statement) => known[1](client, ...statement);
  const { sequelize } = client as { sequelize?: { query(sql: string, options: object): PromiseLike<unknown> } };
  if (sequelize) {
    return (sql, bind) => sequelize.query(bind ? numbered(sql) : sql, { transaction, ...(bind && { bind }) });
  }
  if (typeof transaction === 'function') return transaction as Run;
  throw new LockConfigError(
    `Expected the argument of ${caller} to be a transaction of TypeORM, Prisma, Drizzle, Kysely, Knex, Sequelize, MikroORM, pg, ` +
      `mysql2 or postgres.js, or a function that runs a statement in one, got ${show(transaction)}.`,
  );
}

/** Replaces PostgreSQL's numbered parameters with question marks. */
function withQuestionMarks(sql: string): string {
  return sql.replace(/\$\d+/g, '?');
}

/** Replaces MySQL's question marks with numbered parameters. */
function numbered(sql: string): string {
  let position = 0;
  return sql.replaceAll('?', () => `$${++position}`);
}

/** The part of Drizzle's `sql` result that `execute` uses. */
function queryOf(sql: string, params: readonly unknown[]): object {
  return { toQuery: () => ({ sql, params }) };
}

/** The same as the result of Kysely's `CompiledQuery.raw`. */
function compiled(sql: string, parameters: readonly unknown[] = []): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, query, parameters, queryId: { queryId: 'nestlock' } };
}

/** Clients return the rows, `{ rows }`, or a list whose first item is the rows. */
function rowsOf(answer: unknown): Result['rows'] {
  const { rows = answer } = (answer ?? {}) as { rows?: unknown };
  if (!Array.isArray(rows)) return [];
  return (Array.isArray(rows[0]) ? rows[0] : rows) as Result['rows'];
}

/** The number of changed rows in a result of Kysely or of a driver. Some drivers return a list that begins with it. */
function countIn(answer: unknown): unknown {
  const [first] = [answer].flat();
  const { numAffectedRows, affectedRows = numAffectedRows } = (first ?? {}) as Record<string, unknown>;
  return affectedRows;
}
