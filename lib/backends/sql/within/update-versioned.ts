import { checkNames, show } from '../../../core/input/checks';
import { sameInAllVersions } from '../../../core/runtime/copies';
import { LockConfigError, LockConflictError } from '../../../core/errors';

/** A single value for the default column, or an object that maps column names to values. */
export type ColumnValues<T> = T | Readonly<Record<string, T>>;

/** Describes the update that `updateVersioned()` performs. */
export interface VersionedUpdate {
  /** The name of the table, optionally with a schema, such as `'app.account'`. */
  table: string;
  /** The primary key: the value of the `id` column, or values by column name, such as `{ tenant: 7, number: 12 }`. */
  id: ColumnValues<string | number | bigint | Buffer | Date>;
  /** The version that you read: the value of the `version` column, or of another column, such as `{ revision: 3 }`. */
  version: ColumnValues<number | bigint | string>;
  /**
   * The new values by column name. Omit the version column, which is incremented automatically.
   * For a JSON column, pass the result of `JSON.stringify()`, because drivers read an array as a SQL array.
   */
  set: Readonly<Record<string, unknown>>;
}

/** The database's syntax for quoted names and parameters. */
export interface Notation {
  readonly quote: string;
  parameter(position: number): string;
}

/**
 * Thrown if the row is missing, or its version has changed.
 * With the strategy `'optimistic'`, it causes a retry of the critical section.
 */
export class StaleVersionError extends LockConflictError {
  constructor(table: string, id: unknown) {
    const row = `${table} ${typeof id === 'object' ? Object.values(id as object).join(', ') : String(id)}`;
    const message =
      `No row of "${table}" has this id and version: the row does not exist, or was changed after it was read. ` +
      'Check the id, or roll back and run the transaction again.';
    super(row, { attempts: 1, message });
  }
}
sameInAllVersions('StaleVersionError', StaleVersionError);

const NAMES: Record<keyof VersionedUpdate, true> = { table: true, id: true, version: true, set: true };

/** Validates the update, and builds the UPDATE statement and its parameter values. @throws LockConfigError */
export function versionedUpdate(
  update: VersionedUpdate,
  { quote, parameter }: Notation,
): { readonly sql: string; readonly values: readonly unknown[] } {
  checkNames('updateVersioned', update, NAMES);
  const { table, id, version, set } = update;
  if (typeof table !== 'string' || table === '') throw expected('table', 'the name of a table', table);
  const ids = columnsOf('id', id);
  const versions = columnsOf('version', version);
  const [versionColumn] = versions[0]!;
  if (versions.length > 1) throw expected('version', 'a single column', version);
  checkSet(set, versionColumn);

  const matched = [...ids, ...versions];
  const values = [...Object.values(set), ...matched.map(([, value]) => value)];

  const name = (text: string): string => quotedName(text, quote);
  let position = 0;
  const equals = (column: string): string => {
    position++;
    return `${name(column)} = ${parameter(position)}`;
  };

  const assignments = Object.keys(set).map(equals);
  const conditions = matched.map(([column]) => equals(column));
  const tableName = table.split('.').map(name).join('.');
  assignments.push(`${name(versionColumn)} = ${name(versionColumn)} + 1`);

  const sql = `UPDATE ${tableName} SET ${assignments.join(', ')} WHERE ${conditions.join(' AND ')}`;
  return { sql, values };
}

/** Validates the new values of an update. @throws LockConfigError */
function checkSet(set: VersionedUpdate['set'], versionColumn: string): void {
  if (typeof set !== 'object' || set === null || Array.isArray(set)) throw expected('set', 'values by column', set);
  if (Object.hasOwn(set, versionColumn)) {
    throw new LockConfigError(
      `Expected "set" without the column "${versionColumn}", which is incremented automatically.`,
    );
  }

  for (const [column, value] of Object.entries(set)) {
    if (value === undefined) throw expected(`set.${column}`, 'a value, or null', value);
  }
}

/** Quotes the name of a column, table or schema. @throws LockConfigError */
function quotedName(text: string, quote: string): string {
  if (text === '' || text.includes('\0')) {
    throw new LockConfigError(`Expected the name of a column or table for updateVersioned(), got ${show(text)}.`);
  }

  const escaped = text.replaceAll(quote, quote + quote);
  return `${quote}${escaped}${quote}`;
}

/** @throws LockConflictError if no row was updated; LockConfigError if several were */
export function checkUpdated(count: number, { table, id }: VersionedUpdate): void {
  if (count === 1) return;
  if (count === 0) throw new StaleVersionError(table, id);
  throw new LockConfigError(
    `Expected "id" to match one row of "${table}", got ${count}. Roll back and use the primary key.`,
  );
}

/**
 * Creates the error for an invalid value. These values come from the application's rows, not from
 * environment variables.
 */
function expected(name: string, what: string, got: unknown): LockConfigError {
  return new LockConfigError(`Expected "${name}" to be ${what}, got ${show(got)}.`);
}

function columnsOf(name: string, given: unknown): [string, unknown][] {
  const isPlain = typeof given === 'object' && given !== null && Object.getPrototypeOf(given) === Object.prototype;
  const columns: [string, unknown][] = isPlain ? Object.entries(given) : [[name, given]];
  if (columns.length > 0 && columns.every(([, value]) => isScalar(value))) return columns;
  throw expected(name, 'a value (string, number, bigint, Buffer, Date), or values by column', given);
}

/**
 * Checks for a single SQL value. Other objects are rejected, since mysql2 would turn them into conditions on
 * other columns.
 */
function isScalar(value: unknown): boolean {
  return ['string', 'number', 'bigint'].includes(typeof value) || value instanceof Buffer || value instanceof Date;
}
