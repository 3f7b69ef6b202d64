import { rejectExtraArguments } from '../../../core/input/checks';
import { definitionOf } from '../database/columns';
import type { Database } from '../database/database';
import { literal } from '../database/names';
import { tableName } from '../database/options';
import { sql } from '../database/sql-template';
import { COLUMNS } from './columns';
import { OWN_SCHEMA, ownTable, PostgresNames } from './names';
import { NOW } from './sql';

/**
 * Returns the DDL that creates the lock table of `postgresBackend()`, for use in a migration. The DDL has no effect if
 * the table exists. The table stores times as microseconds since the Unix epoch, on the server's clock.
 *
 * @param table - the value of the `table` option, optionally with a schema, such as `'app.locks'`.
 *   Default: `'nestlock'`
 * @throws LockConfigError if the name is invalid
 */
export function postgresTable(table = 'nestlock'): string {
  rejectExtraArguments('postgresTable()', arguments, 1, 'Pass the value of the option "table".');
  return ddlOf(new PostgresNames(tableName('table', table)));
}

/** Creates the table and its sequence if they are missing. */
export async function createTable(database: Database, names: PostgresNames): Promise<void> {
  const lockName = literal(`create ${names.given}`);
  const lock = `SELECT pg_advisory_xact_lock(hashtext(${lockName}))`;
  const inOwnSchema = names.givenSchema === undefined ? ownSchemaDdl(names) : '';
  // Omit BEGIN: the statements of one request already form a transaction, and after BEGIN an error would leave that
  // transaction open.
  await database.query(`${lock}; ${inOwnSchema}${ddlOf(names)}`);
}

/** Returns the DDL. Avoids `IF NOT EXISTS`, which requires the CREATE privilege even if the object exists. */
function ddlOf({ schema, givenSchema, name, table, sequence }: PostgresNames): string {
  const isElsewhere = givenSchema === undefined ? ` AND ${ownTable(name)} IS NULL` : '';
  const createSchema = `IF to_regnamespace('${schema}') IS NULL THEN
    CREATE SCHEMA ${schema};
  END IF;
  `;

  const columns = [...COLUMNS].map(([column, definition]) =>
    column === 'key' ? `key ${definitionOf(definition)} PRIMARY KEY` : `${column} ${definitionOf(definition)}`,
  );

  return `DO $nestlock$ BEGIN
  ${schema === undefined ? '' : createSchema}IF to_regclass('${table}') IS NULL${isElsewhere} THEN
    CREATE TABLE ${table} (
      ${columns.join(',\n      ')}
    );
  END IF;
  IF to_regclass('${table}') IS NOT NULL AND to_regclass('${sequence}') IS NULL THEN
    EXECUTE 'CREATE SEQUENCE ${sequence} START ' || ${NOW};
  END IF;
END $nestlock$;
`;
}

/**
 * Returns DDL that creates the table in the schema `nestlock` if Prisma Migrate or Drizzle Kit manages the database, or
 * if the user may not create tables in the default schema.
 */
function ownSchemaDdl({ schema, name, table }: PostgresNames): string {
  const own = new PostgresNames([OWN_SCHEMA, name]);
  const mayCreate = (schemaName: string): string => `has_schema_privilege(to_regnamespace('${schemaName}'), 'CREATE')`;
  // Do not create the schema if a role has the same name: by default, all new objects of that role would go
  // into the schema.
  const mayCreateSchema = sql`
    to_regrole('${OWN_SCHEMA}') IS NULL
    AND has_database_privilege(current_database(), 'CREATE')
  `;
  // Prisma 8 marks the whole database. Other schemas may belong to tenants, which must not share one lock table.
  const hasPrisma8 = schema === 'public' ? `to_regnamespace('prisma') IS NOT NULL` : 'false';
  const isManaged = sql`
    to_regclass('"_prisma_migrations"') IS NOT NULL
    OR ${hasPrisma8}
    OR to_regnamespace('drizzle') IS NOT NULL
  `;

  return `DO $apart$ BEGIN
  IF to_regclass('${table}') IS NULL AND ${ownTable(name)} IS NULL
    AND coalesce(${mayCreate(OWN_SCHEMA)}, ${mayCreateSchema})
    AND (NOT ${mayCreate(schema!)} OR ${isManaged})
  THEN
    EXECUTE $own$${ddlOf(own)}$own$;
  END IF;
END $apart$;
`;
}
