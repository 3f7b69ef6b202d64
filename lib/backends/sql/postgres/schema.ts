import { LockConfigError } from '../../../core/errors';
import { manualPage } from '../../../core/runtime/manual';
import type { Database } from '../database/database';
import { tableExample } from '../database/names';
import { sql } from '../database/sql-template';
import { OWN_SCHEMA, ownTable, type PostgresNames } from './names';
import { textOf } from './sql';

const NO_SCHEMA =
  'No schema in the search path of this PostgreSQL user exists, and several others have a lock table. ' +
  'Name the one that your other instances use: ';

const UNCLEAR_SCHEMA =
  'The schema of the lock table is ambiguous: ' +
  'behind a pooler, the search path of the session differs from that of the user. ' +
  'Name the schema that your other instances use: ';

/**
 * Finds the table's schema or, if the table is missing, the schema in which to create it. A view that an earlier
 * release has left in the search path counts as the table, because its schema has the sequence that is in use.
 */
export async function findSchema(
  database: Database,
  names: PostgresNames,
  hasListeners: () => boolean,
): Promise<string> {
  const { name } = names;
  // The fallback if no schema in the search path exists: the only schema that has the lock table, or `nestlock` if no
  // schema has it.
  const only = `SELECT CASE count(*) WHEN 0 THEN '${OWN_SCHEMA}' WHEN 1 THEN min(relnamespace::regnamespace::text) END
    FROM pg_class WHERE relkind = 'r' AND relname = '${name}'`;
  const schema = sql`
    SELECT coalesce(
      (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('"${name}"')),
      CASE WHEN ${ownTable(name)} IS NOT NULL THEN '${OWN_SCHEMA}' ELSE quote_ident(current_schema()) END,
      (${only})
    ) AS schema
  `;

  const results = await database.use(({ client, query }) => {
    const { processID } = client as { processID?: unknown };
    // Behind a pooler, another client may have changed the search path and the role, so reset both to their defaults.
    const isPooled = typeof processID === 'number' ? `pg_backend_pid() <> ${processID}` : 'false';
    const reset = `set_config('role', 'none', true), set_config('search_path', reset_val, true)`;
    return query(sql`
      ${schema};
      SELECT ${reset} FROM pg_settings WHERE name = 'search_path' AND ${isPooled};
      ${schema}
    `);
  });

  const ofSession = results[0]!.rows[0]!['schema'];
  const found = results[2]!.rows[0]!['schema'];
  if (found === null) throw new LockConfigError(NO_SCHEMA + tableExample('schema', name));
  if (found !== ofSession && hasListeners()) {
    throw new LockConfigError(UNCLEAR_SCHEMA + tableExample('schema', name));
  }
  return textOf(found);
}

/** Finds a lock table in another schema, which the `table` option has probably replaced. */
export async function findOther(database: Database, names: PostgresNames): Promise<string | undefined> {
  const { name, table, givenSchema } = names;
  if (givenSchema === undefined) return undefined; // `findSchema` has looked in both schemas

  const isOwnSchema = givenSchema === `"${OWN_SCHEMA}"`;
  const other = isOwnSchema ? `to_regclass('"${name}"')` : ownTable(name);
  const isDefaultSchema = `'"' || current_schema() || '"' = '${givenSchema}'`;
  const [result] = await database.query(sql`
    SELECT relnamespace::regnamespace || '.${name}' AS name
    FROM pg_class
    WHERE oid = ${other} AND relkind = 'r'
      -- The application may have a table of its own with that name.
      AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'fence')
      AND (${String(isOwnSchema)} OR ${isDefaultSchema}) -- any other schema may be that of a tenant
      AND to_regclass('${table}') IS NULL -- otherwise, only the sequence is missing, or another process was faster
  `);
  return result!.rows[0] && textOf(result!.rows[0]['name']).replaceAll('"', '');
}

/** Resolves with a warning if both the search path and the schema `nestlock` have a lock table. */
export async function checkUnique(database: Database, names: PostgresNames): Promise<string | undefined> {
  const { table, name, givenSchema } = names;
  if (givenSchema !== undefined && givenSchema !== `"${OWN_SCHEMA}"`) return undefined;

  const [result] = await database.query(sql`
    SELECT relnamespace::regnamespace || '.${name}' AS name
    FROM pg_class
    WHERE relkind = 'r' AND oid IN (to_regclass('"${name}"'), ${ownTable(name)})
  `);

  const tables = result!.rows.map((row) => textOf(row['name']));
  if (tables.length < 2) return undefined;

  const used = table.replaceAll('"', '');
  const other = tables.find((each) => each.replaceAll('"', '') !== used)!;
  return (
    'There are two lock tables, and processes that use different ones do not exclude each other. ' +
    `This process uses ${used}, not ${other}. Unless those processes are unrelated applications, merge the tables: ` +
    `see ${manualPage('sql.md#merge-two-lock-tables')}.`
  );
}
