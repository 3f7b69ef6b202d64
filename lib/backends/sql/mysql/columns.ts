// The columns of the lock table, and the statement that restores them after a tool has altered the table.
import {
  type Column,
  definitionOf,
  type FoundColumn,
  hasExpectedPrimaryKey,
  resemblesLockTable,
} from '../database/columns';
import type { Database } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import { quoted, textOf } from './sql';

export const LABEL_LENGTH = 255;

interface MysqlColumn extends Column {
  /** The accepted types, without their length. */
  readonly kinds: readonly string[];
  readonly length?: number;
}

interface FoundMysqlColumn extends FoundColumn {
  readonly collation: string;
  readonly isAutoIncrement: boolean;
  /** The storage engine of the table. */
  readonly engine: string;
}

const BIGINT: MysqlColumn = { type: 'BIGINT', kinds: ['bigint'], isNotNull: true };

function ascii(length: number): MysqlColumn {
  return { type: `VARCHAR(${length}) CHARACTER SET ascii COLLATE ascii_bin`, kinds: ['varchar'], length };
}

export const COLUMNS: ReadonlyMap<string, MysqlColumn> = new Map([
  ['key', { ...ascii(255), isNotNull: true }],
  ['holder', ascii(36)],
  ['shared', { type: 'JSON', kinds: ['json', 'longtext'] }],
  ['expires_at', { ...BIGINT, defaultValue: '0' }],
  ['fence', { ...BIGINT, defaultValue: '0' }],
  ['version', { ...BIGINT, defaultValue: '0' }],
  ['label', ascii(LABEL_LENGTH)],
  ['used_at', BIGINT],
]);

export async function readColumns(database: Database, schema: string, table: string): Promise<FoundMysqlColumn[]> {
  const escapedSchema = schema.replaceAll("'", "''");
  // Name the table for both views. With a join condition instead, MariaDB would open every table on the server.
  const [result] = await database.query(sql`
    SELECT
      c.COLUMN_NAME AS name,
      c.COLUMN_TYPE AS type,
      c.COLUMN_KEY AS part,
      c.COLLATION_NAME AS collation_name,
      c.IS_NULLABLE AS nullable,
      c.COLUMN_DEFAULT AS default_value,
      c.EXTRA AS extra,
      t.ENGINE AS engine
    FROM information_schema.COLUMNS c
    CROSS JOIN information_schema.TABLES t
    WHERE c.TABLE_SCHEMA = '${escapedSchema}' AND c.TABLE_NAME = ${literal(table)}
      AND t.TABLE_SCHEMA = '${escapedSchema}' AND t.TABLE_NAME = ${literal(table)}
  `);

  return result!.rows.map((row) => ({
    name: textOf(row['name']),
    type: textOf(row['type']),
    isNotNull: row['nullable'] === 'NO',
    hasDefault: ![null, 'NULL'].includes(row['default_value'] as string) || /generated/i.test(textOf(row['extra'])),
    isInPrimaryKey: row['part'] === 'PRI',
    collation: textOf(row['collation_name']),
    isAutoIncrement: textOf(row['extra']).includes('auto_increment'),
    engine: textOf(row['engine']),
  }));
}

/** Returns the reason to refuse the table at startup, if there is one. */
export function findMismatch(columns: readonly FoundMysqlColumn[]): string | undefined {
  for (const column of columns) {
    const { name, type, engine } = column;
    if (!isInnoDb(column)) return `its engine is ${engine}, not InnoDB`;

    const allowed = COLUMNS.get(name)?.kinds;
    if (allowed && !allowed.includes(kindOf(column))) return `its column "${name}" is ${type}, not ${allowed[0]}`;

    const isKey = name === 'key';
    if (isKey !== column.isInPrimaryKey) return 'its primary key is not "key"';
    if (isKey && !isBinary(column)) return 'its column "key" is not case-sensitive';
  }
  return undefined;
}

/** Returns the statements that restore the lock table and keep its rows, or `undefined` if it needs or allows none. */
export function repairOf(table: string, columns: readonly FoundMysqlColumn[]): string | undefined {
  if (!resemblesLockTable(columns, COLUMNS)) return undefined;

  const changes = columns.every(isInnoDb) ? [] : ['ENGINE = InnoDB'];
  for (const [name, expected] of COLUMNS) {
    const found = columns.find((column) => column.name === name);
    if (found && matches(found, expected)) continue;
    changes.push(`${found ? 'MODIFY' : 'ADD'} ${quoted(name)} ${definitionOf(expected)}`);
  }

  const foreign = columns.filter(({ name }) => !COLUMNS.has(name));
  for (const { name, type, isNotNull, hasDefault, isAutoIncrement, isInPrimaryKey } of foreign) {
    const needsValue = isNotNull && !hasDefault && !isAutoIncrement;
    if (needsValue) changes.push(`MODIFY ${quoted(name)} ${type} NULL`);
    if (isAutoIncrement && isInPrimaryKey) changes.push(`DROP ${quoted(name)}`); // cannot exist without an index
  }

  if (!hasExpectedPrimaryKey(columns)) {
    if (columns.some(({ isInPrimaryKey }) => isInPrimaryKey)) changes.push('DROP PRIMARY KEY');
    changes.push('ADD PRIMARY KEY (`key`)');
  }

  if (changes.length === 0) return undefined;
  // Without a limit, the statement would wait for open transactions, and all renewals would wait behind it.
  return `SET SESSION lock_wait_timeout = 1; ALTER TABLE ${table} ${changes.join(', ')};`;
}

function matches(found: FoundMysqlColumn, { kinds, length, isNotNull, defaultValue }: MysqlColumn): boolean {
  if (!kinds.includes(kindOf(found))) return false;
  if (found.isNotNull && !isNotNull) return false;
  if (!found.hasDefault && defaultValue !== undefined) return false;
  if (length === undefined) return true;

  const foundLength = Number(/\d+/.exec(found.type));
  return foundLength >= length && isBinary(found);
}

function kindOf({ type }: FoundColumn): string {
  return type.replace(/\([^()]*\)/, '');
}

function isBinary({ collation }: FoundMysqlColumn): boolean {
  return collation.endsWith('_bin');
}

function isInnoDb({ engine }: FoundMysqlColumn): boolean {
  return engine.toLowerCase() === 'innodb';
}
