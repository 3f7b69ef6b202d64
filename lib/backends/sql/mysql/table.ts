import { warnOfExtraArguments } from '../../../core/input/checks';
import { LockConfigError } from '../../../core/errors';
import { adviceText } from '../../kit/advice';
import type { Connection, Database, Result } from '../database/database';
import type { TableStatements } from '../database/dialect';
import { literal, PURGE_ROW, TABLE_EXAMPLE } from '../database/names';
import { tableName } from '../database/options';
import { sql } from '../database/sql-template';
import type { RowRange } from '../database/batches';
import { diagnoseMysql, hasCode, Code, OtherShapeError } from './errors';
import { NOW, serverOf, textOf } from './sql';

const COLUMNS: Readonly<Record<string, readonly string[]>> = {
  key: ['varchar'],
  holder: ['varchar'],
  shared: ['json', 'longtext'],
  expires_at: ['bigint'],
  fence: ['bigint'],
  version: ['bigint'],
  label: ['varchar'],
  used_at: ['bigint'],
};

const LABEL_LENGTH = 255;

export function truncateLabel(label: string | null): string | null {
  return label && label.slice(0, LABEL_LENGTH);
}

export class MysqlNames {
  /**
   * The quoted table name. Includes the schema once it is known, so that a session's `USE` cannot select another table.
   */
  table!: string;
  schema: string | undefined;
  readonly name: string;

  constructor(parts: readonly string[]) {
    this.name = parts.at(-1)!;
    this.schema = parts.at(-2);
    this.locate(this.schema);
  }

  locate(schema: string | undefined): void {
    this.schema = schema;
    this.table = schema === undefined ? quoted(this.name) : `${quoted(schema)}.${quoted(this.name)}`;
  }
}

function quoted(name: string): string {
  return `\`${name.replaceAll('`', '``')}\``;
}

/**
 * Returns the DDL that creates the lock table of `mysqlBackend()`, for use in a migration. The DDL has no effect if the
 * table exists. The table stores times as microseconds since the Unix epoch, on the server's clock.
 *
 * @param table - the value of the `table` option, optionally with a database, such as `'app.nestlock'`.
 *   Default: `'nestlock'`
 * @throws LockConfigError if the name is invalid
 */
export function mysqlTable(table = 'nestlock'): string {
  warnOfExtraArguments('mysqlTable()', arguments, 1);
  return ddlOf(new MysqlNames(tableName('table', table)));
}

function ddlOf({ table }: MysqlNames): string {
  return `CREATE TABLE IF NOT EXISTS ${table} (
  \`key\` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
  holder VARCHAR(36) CHARACTER SET ascii COLLATE ascii_bin,
  shared JSON,
  expires_at BIGINT NOT NULL DEFAULT 0,
  fence BIGINT NOT NULL DEFAULT 0,
  version BIGINT NOT NULL DEFAULT 0,
  label VARCHAR(${LABEL_LENGTH}) CHARACTER SET ascii COLLATE ascii_bin,
  used_at BIGINT NOT NULL
) ENGINE = InnoDB;
`;
}

export class MysqlTables implements TableStatements {
  constructor(private readonly names: MysqlNames) {}

  async check(database: Database): Promise<void> {
    if (this.names.schema === undefined) {
      const [result] = await database.query('SELECT DATABASE() AS name');
      const { name } = result!.rows[0]!;
      if (name === null) throw new LockConfigError(NO_DATABASE + adviceText(TABLE_EXAMPLE));
      this.names.locate(textOf(name));
    }

    const columns = Object.keys(COLUMNS).map((column) => `\`${column}\``);
    await database.query(`SELECT ${columns.join(', ')} FROM ${this.names.table} LIMIT 0`);
    await this.#checkShape(database);

    // Changes nothing, but fails on a read-only server.
    await database.query(`UPDATE ${this.names.table} SET used_at = used_at WHERE \`key\` = ''`);
  }

  async create(database: Database): Promise<void> {
    try {
      await database.query(ddlOf(this.names));
    } catch (error) {
      if (!hasCode(error, Code.unknownDatabase) || this.names.schema === undefined) throw error;
      await database.query(`CREATE DATABASE IF NOT EXISTS ${quoted(this.names.schema)}`);
      await database.query(ddlOf(this.names));
    }
  }

  async addRow(database: Pick<Database, 'query'>, row: string): Promise<string> {
    const find = `SELECT version FROM ${this.names.table} WHERE \`key\` = ${literal(row)}`;
    // SELECT first, because an INSERT would wait if the row exists and is locked.
    const [known] = await database.query(find);
    if (known!.rows.length > 0) return textOf(known!.rows[0]!['version']);

    try {
      const [inserted] = await database.query(
        `INSERT INTO ${this.names.table} ${NEW_COLUMNS} VALUES (${newValues(row)})`,
      );
      return textOf(inserted!.insertId);
    } catch (error) {
      if (!hasCode(error, Code.duplicateKey) && diagnoseMysql(error) !== 'locked') throw error;
    }

    const [added] = await database.query(find);
    return textOf(added!.rows[0]?.['version'] ?? 0);
  }

  async findNext(database: Database, range: RowRange, size: number): Promise<string | undefined> {
    const [result] = await database.query(
      `SELECT \`key\` FROM ${this.names.table} WHERE ${within(range)} ORDER BY \`key\` LIMIT 1 OFFSET ${size}`,
    );
    return result!.rows[0] && textOf(result!.rows[0]['key']);
  }

  async purge(database: Database, range: RowRange, idle: number): Promise<void> {
    const before = `${NOW} - ${idle * 1_000}`;
    // Check `expires_at` too, because acquiring an exclusive lease on an existing row does not update `used_at`.
    const isIdle = `used_at < ${before} AND expires_at < ${before}`;

    // SELECT first, which locks nothing: a DELETE with this condition would lock every row in the range.
    const [idleRows] = await database.query(
      `SELECT \`key\` FROM ${this.names.table} WHERE ${within(range)} AND ${isIdle}`,
    );
    if (idleRows!.rows.length === 0) return;

    const connection = await database.connect(({ query }) =>
      this.#delete(query, `\`key\` IN (${keysOf(idleRows!)}) AND ${isIdle}`),
    );
    connection.release();
  }

  async beginPurge(database: Database, ms: number): Promise<string | undefined> {
    await this.addRow(database, PURGE_ROW);
    const row = `WHERE \`key\` = ${literal(PURGE_ROW)}`;
    const [begun] = await database.query(
      `UPDATE ${this.names.table} SET used_at = ${NOW} + ${ms * 1_000} ${row} AND used_at <= ${NOW}`,
    );
    if (begun!.count === 0) return undefined;

    const [found] = await database.query(`SELECT COALESCE(label, '') AS label FROM ${this.names.table} ${row}`);
    return textOf(found!.rows[0]?.['label'] ?? '');
  }

  async postponePurge(database: Database, ms: number, from: string): Promise<void> {
    await database.query(sql`
      UPDATE ${this.names.table} SET used_at = ${NOW} + ${ms * 1_000}, label = ${literal(from)}
      WHERE \`key\` = ${literal(PURGE_ROW)}
    `);
  }

  async unsupported(database: Database): Promise<string | undefined> {
    const [result] = await database.query('SELECT VERSION() AS version, @@innodb_read_only AS read_only');
    const { version, read_only } = result!.rows[0]!;
    const { isMariaDb, isRecent } = serverOf(textOf(version));

    if (!isRecent) {
      const needed = isMariaDb ? 'MariaDB 10.6' : 'MySQL 8.0.19';
      return `nestlock needs ${needed} or newer, got ${textOf(version)}`;
    }
    if (textOf(read_only) !== '0') return 'this server is read-only (innodb_read_only)';
    return undefined;
  }

  async #delete(query: Connection['query'], condition: string): Promise<void> {
    await query('START TRANSACTION');
    const [locked] = await query(
      `SELECT \`key\` FROM ${this.names.table} FORCE INDEX (PRIMARY) WHERE ${condition} FOR UPDATE SKIP LOCKED`,
    );

    const count = locked!.rows.length;
    // ORDER BY makes the server use the index. Otherwise the DELETE may also lock other rows.
    const idle = `WHERE \`key\` IN (${keysOf(locked!)}) ORDER BY \`key\` LIMIT ${count}`;
    if (count > 0) await query(`DELETE FROM ${this.names.table} ${idle}`);

    await query('COMMIT');
  }

  async #checkShape(database: Database): Promise<void> {
    const { name, schema } = this.names;
    const escapedSchema = schema!.replaceAll("'", "''");
    // Name the table for both views. With a join condition instead, MariaDB would open every table on the server.
    const [result] = await database.query(sql`
      SELECT
        c.COLUMN_NAME AS name,
        c.COLUMN_TYPE AS type,
        c.COLUMN_KEY AS part,
        c.COLLATION_NAME AS collation_name,
        t.ENGINE AS engine
      FROM information_schema.COLUMNS c
      CROSS JOIN information_schema.TABLES t
      WHERE c.TABLE_SCHEMA = '${escapedSchema}' AND c.TABLE_NAME = ${literal(name)}
        AND t.TABLE_SCHEMA = '${escapedSchema}' AND t.TABLE_NAME = ${literal(name)}
    `);

    const mismatch = findMismatch(result!.rows);
    if (mismatch !== undefined) throw new OtherShapeError(mismatch);
  }
}

export const NEW_COLUMNS = '(`key`, fence, version, used_at)';

/**
 * Returns the SQL values of a new row. `LAST_INSERT_ID(…)` makes the INSERT report the row's `version` as its insert
 * id. `fence` starts at the server's clock, so that fencing tokens keep increasing after a row is deleted and
 * recreated. This matters for shared locks in a transaction, which derive their token from `fence` alone.
 */
export function newValues(row: string): string {
  return `${literal(row)}, ${NOW}, LAST_INSERT_ID(${NOW}), ${NOW}`;
}

export function within({ from, to }: RowRange): string {
  return `\`key\` >= ${literal(from)} AND \`key\` < ${literal(to)}`;
}

const NO_DATABASE = 'The connection to MySQL selects no database for the lock table. Set one in the URL or with ';

function findMismatch(columns: Result['rows']): string | undefined {
  for (const { name, type, part, collation_name, engine } of columns) {
    if (textOf(engine).toLowerCase() !== 'innodb') return `its engine is ${textOf(engine)}, not InnoDB`;

    const allowed = COLUMNS[textOf(name)];
    const kind = textOf(type).replace(/\(.*\)/, '');
    if (allowed && !allowed.includes(kind)) return `its column "${textOf(name)}" is ${textOf(type)}, not ${allowed[0]}`;

    const isKey = name === 'key';
    const isInPrimaryKey = part === 'PRI';
    if (isKey !== isInPrimaryKey) return 'its primary key is not "key"';
    if (isKey && !textOf(collation_name).endsWith('_bin')) return 'its column "key" is not case-sensitive';
  }
  return undefined;
}

function keysOf({ rows }: Result): string {
  return rows.map(({ key }) => literal(textOf(key))).join(', ');
}
