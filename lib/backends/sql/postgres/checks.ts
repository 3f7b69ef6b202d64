import type { Database } from '../database/database';
import { sql } from '../database/sql-template';
import { findRepair } from './columns';
import { ownTable, type PostgresNames } from './names';

/** The lowest `server_version_num` that is not refused. Earlier servers lack the setting `jit`. */
const MIN_SERVER_VERSION = 110_000;

const REPAIR_ADVICE =
  'The repair blocks all locks for up to 6 seconds, so choose a quiet time. ' +
  'Repeat the repair after a lock timeout. As the owner of the table, run:';

/** Resolves with the reason why this server cannot store locks, if there is one. */
export async function checkServer(database: Database): Promise<string | undefined> {
  const [result] = await database.query(sql`
    SELECT
      pg_is_in_recovery()::text AS standby,
      current_setting('server_version_num') AS number,
      current_setting('server_version') AS version,
      version() AS product
  `);

  const { standby, number, version, product } = result!.rows[0]!;
  if (/CockroachDB/.test(String(product))) return 'CockroachDB has no advisory locks and no LISTEN. Use PostgreSQL';
  if (standby === 'true') return 'this server is a read-only standby. Connect to the primary';
  if (Number(number) < MIN_SERVER_VERSION) return `nestlock supports PostgreSQL 14 or newer, got ${String(version)}`;
  return undefined;
}

/** Checks the table's columns and the user's privileges. Resolves with a warning about the collation, if any. */
export async function checkTable(database: Database, names: PostgresNames): Promise<string | undefined> {
  const results = await database.query(sql`
    -- The expressions fail for columns of another type.
    SELECT length(key) + length(holder) + length(label)
    FROM ${names.table}
    WHERE awaited AND shared @> '{}'::jsonb AND expires_at + fence + version + used_at < 0::bigint
    LIMIT 0;

    SELECT last_value FROM ${names.sequence} LIMIT 0;

    -- These two statements change nothing, but fail without write privileges.
    UPDATE ${names.table} SET used_at = used_at WHERE false;
    INSERT INTO ${names.table} (key, used_at) SELECT key, used_at FROM ${names.table} WHERE false;

    SELECT pg_collation_for((SELECT key::text FROM ${names.table} LIMIT 0)) AS name
  `);

  const collation = results.at(-1)!.rows[0]!['name'];
  return collation === '"C"' ? undefined : collationWarning(database, names);
}

async function collationWarning(database: Database, names: PostgresNames): Promise<string> {
  const problem =
    `The column "key" of the lock table "${names.given}" lacks the collation "C", as when an ORM has created ` +
    'the table. list() and the deletion of unused rows read the whole table.';

  // Locks may work with this table, so a failure must not stop the application.
  const repair = await findRepair(database, oidOf(names)).catch(() => undefined);
  if (repair === undefined) return problem;
  return `${problem} ${REPAIR_ADVICE} ${repair}`;
}

/** Returns a SQL expression for the table's OID. `table` may be the view of a table in the schema `nestlock`. */
export function oidOf({ table, name }: PostgresNames): string {
  const withoutView = `CASE relkind WHEN 'v' THEN ${ownTable(name)} ELSE oid END`;
  return `(SELECT ${withoutView} FROM pg_class WHERE oid = to_regclass('${table}'))`;
}
