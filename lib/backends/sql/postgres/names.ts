import { createHash } from 'node:crypto';

/**
 * May hold the table if the `table` option names no schema.
 * Migration tools drop unknown tables only in the application's schemas.
 */
export const OWN_SCHEMA = 'nestlock';

/** The quoted names of the lock table and its sequence. */
export class PostgresNames {
  /**
   * The quoted table name. Includes the schema once it is known, so that a session's search path cannot select
   * another table.
   */
  table!: string;
  schema!: string | undefined;
  sequence!: string;
  /** The sequence's name as a string literal, for `nextval`. */
  sequenceText!: string;
  /**
   * The session variable that `FenceSequence.check` sets. A crash or failover ends all sessions, so the check then runs
   * again. Each sequence has its own variable, because a pooler may share the session among several lock tables.
   */
  checkedVariable!: string;
  /** A transaction-local setting with the first fencing token that `acquireWithin` has drawn from the sequence. */
  firstFenceVariable!: string;
  /** The unquoted value of the `table` option. Used in the keys of advisory locks. */
  readonly given: string;

  /** The name without the schema. */
  readonly name: string;
  readonly givenSchema: string | undefined;

  constructor(parts: readonly string[]) {
    this.given = parts.join('.');
    this.name = parts.at(-1)!;
    this.givenSchema = parts.length > 1 ? `"${parts[0]}"` : undefined;
    this.locate(this.givenSchema);
  }

  locate(schema: string | undefined): void {
    const prefix = schema === undefined ? '' : `${schema}.`;
    this.schema = schema;
    this.table = `${prefix}"${this.name}"`;
    this.sequence = `${prefix}"${this.name}_fence"`;
    this.sequenceText = `'${this.sequence}'`;

    const unquoted = this.sequence.replaceAll('"', '');
    const hash = createHash('sha1').update(unquoted).digest('hex');
    this.checkedVariable = `nestlock.checked_${hash.slice(0, 16)}`;
    this.firstFenceVariable = `nestlock.first_fence_${hash.slice(0, 16)}`;
  }
}

/**
 * Returns a subquery for the table's OID in the schema `nestlock`.
 * Avoids `to_regclass`, which fails without access to that schema.
 */
export function ownTable(name: string): string {
  return `(SELECT oid FROM pg_class WHERE relname = '${name}' AND relnamespace = to_regnamespace('${OWN_SCHEMA}'))`;
}
