// The columns of the lock table, and the statements that restore them after a tool has altered the table.
// The parameter `oid` is a SQL expression for the OID of the table.
import {
  type Column,
  definitionOf,
  type FoundColumn,
  hasExpectedPrimaryKey,
  resemblesLockTable,
} from '../database/columns';
import type { Database } from '../database/database';
import { sql } from '../database/sql-template';
import { textOf } from './sql';

const COUNTER: Column = { type: 'bigint', isNotNull: true, defaultValue: '0' };

export const COLUMNS: ReadonlyMap<string, Column> = new Map([
  ['key', { type: 'text COLLATE "C"' }],
  ['holder', { type: 'text' }],
  ['shared', { type: 'jsonb' }],
  ['expires_at', COUNTER],
  ['fence', COUNTER],
  ['version', COUNTER],
  ['awaited', { type: 'boolean', isNotNull: true, defaultValue: 'false' }],
  ['label', { type: 'text' }],
  ['used_at', { type: 'bigint', isNotNull: true }],
]);

/**
 * All renewals wait behind an ALTER TABLE, both while it waits for open transactions and while it rebuilds the index.
 * These limits cancel the statement long before a lease with the default ttl expires.
 */
const LIMITS = ["SET LOCAL lock_timeout = '500ms'", "SET LOCAL statement_timeout = '5s'"];

interface FoundPostgresColumn extends FoundColumn {
  /** The name of the table's primary key, quoted if necessary. */
  readonly primaryKey: string | null;
}

/** Resolves with the statements that restore the lock table and keep its rows, unless it needs or allows none. */
export async function findRepair(database: Database, oid: string): Promise<string | undefined> {
  const columns = await readColumns(database, oid);
  if (!resemblesLockTable(columns, COLUMNS)) return undefined;

  const changes: string[] = [];
  if (!hasExpectedPrimaryKey(columns)) {
    const { primaryKey } = columns[0]!;
    if (primaryKey !== null) changes.push(`DROP CONSTRAINT ${primaryKey}`);
    changes.push('ADD PRIMARY KEY (key)');
  }

  for (const [name, expected] of COLUMNS) {
    const found = columns.find((column) => column.name === name);
    if (found) changes.push(...changesOf(found, expected));
    else changes.push(addColumn(name, expected));
  }

  for (const { name, isNotNull, hasDefault } of columns) {
    const needsValue = !COLUMNS.has(name) && isNotNull && !hasDefault;
    if (needsValue) changes.push(`ALTER ${name} DROP NOT NULL`);
  }

  return changes.length > 0 ? alterTable(database, oid, changes) : undefined;
}

function addColumn(name: string, column: Column): string {
  const needsValue = column.isNotNull && column.defaultValue === undefined; // for the existing rows
  return `ADD ${name} ${definitionOf(needsValue ? { ...column, defaultValue: '0' } : column)}`;
}

/** Returns the clauses of an ALTER TABLE that turn the found column into the expected one. */
function changesOf(found: FoundColumn, { type, isNotNull, defaultValue }: Column): string[] {
  const { name } = found;
  const hasOtherType = found.type !== type;
  const changes: string[] = [];

  if (hasOtherType) {
    if (found.hasDefault) changes.push('DROP DEFAULT'); // may not fit the new type
    changes.push(type.startsWith('text') ? `TYPE ${type}` : `TYPE ${type} USING ${name}::text::${type}`);
  }

  const lacksDefault = defaultValue !== undefined && (hasOtherType || !found.hasDefault);
  if (lacksDefault) changes.push(`SET DEFAULT ${defaultValue}`);

  const mustAllowNull = found.isNotNull && !isNotNull && name !== 'key';
  if (mustAllowNull) changes.push('DROP NOT NULL');

  return changes.map((change) => `ALTER ${name} ${change}`);
}

async function readColumns(database: Database, oid: string): Promise<FoundPostgresColumn[]> {
  const [result] = await database.query(sql`
    SELECT
      quote_ident(attname) AS name,
      format_type(atttypid, atttypmod) || CASE collname WHEN 'C' THEN ' COLLATE "C"' ELSE '' END AS type,
      attnotnull::text AS not_null,
      (atthasdef OR attidentity <> '')::text AS has_default,
      (attnum = ANY(conkey))::text AS in_primary_key,
      quote_ident(conname) AS primary_key
    FROM pg_attribute
    LEFT JOIN pg_collation ON pg_collation.oid = attcollation
    LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p'
    WHERE attrelid = ${oid} AND attnum > 0 AND NOT attisdropped
  `);

  return result!.rows.map((row) => ({
    name: textOf(row['name']),
    type: textOf(row['type']),
    isNotNull: row['not_null'] === 'true',
    hasDefault: row['has_default'] === 'true',
    isInPrimaryKey: row['in_primary_key'] === 'true',
    primaryKey: row['primary_key'] as string | null,
  }));
}

/**
 * Resolves with a transaction that applies the changes. A view prevents changes of a column's type, so the transaction
 * drops nestlock's view of the table, and creates it again with its owner and privileges.
 */
async function alterTable(database: Database, oid: string, changes: readonly string[]): Promise<string | undefined> {
  const [tables, grants] = await database.query(sql`
    SELECT relnamespace::regnamespace || '.' || quote_ident(relname) AS name FROM pg_class WHERE oid = ${oid};

    SELECT
      v.relnamespace::regnamespace || '.' || quote_ident(v.relname) AS view,
      v.relowner::regrole::text AS owner,
      CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END AS grantee,
      string_agg(DISTINCT acl.privilege_type, ', ') AS privileges
    FROM pg_class AS t
    JOIN pg_depend ON refobjid = t.oid AND classid = 'pg_rewrite'::regclass
    JOIN pg_rewrite ON pg_rewrite.oid = objid
    JOIN pg_class AS v ON v.oid = ev_class AND v.relkind = 'v' AND v.relname = t.relname
    LEFT JOIN aclexplode(v.relacl) AS acl ON acl.grantee <> v.relowner
    WHERE t.oid = ${oid}
    GROUP BY 1, 2, 3
  `);
  if (tables!.rows.length === 0) return undefined;

  const table = textOf(tables!.rows[0]!['name']);
  const rows = grants!.rows as readonly Readonly<Record<string, string | null>>[];
  const owners = new Map(rows.map(({ view, owner }) => [view, owner]));

  const statements = ['BEGIN', ...LIMITS];
  for (const view of owners.keys()) statements.push(`DROP VIEW ${view}`);
  statements.push(`ALTER TABLE ${table} ${changes.join(', ')}`);

  for (const [view, owner] of owners) {
    statements.push(`CREATE VIEW ${view} AS TABLE ${table}`, `ALTER VIEW ${view} OWNER TO ${owner}`);
  }
  for (const { view, grantee, privileges } of rows) {
    if (grantee !== null) statements.push(`GRANT ${privileges} ON ${view} TO ${grantee}`);
  }

  statements.push('COMMIT');
  return `${statements.join('; ')};`;
}
