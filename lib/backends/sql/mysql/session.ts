import type { Connection } from '../database/database';
import { type MysqlServer, textOf } from './sql';

/** Session variables that are changed while a lock uses the connection. The values are SQL literals. */
export interface Settings {
  readonly autocommit: string;
  readonly isolation: string;
  /** How long a connection may be idle before the server closes it, in seconds. */
  readonly waitTimeout: string;
  /** How long a statement waits for a row lock, in seconds. */
  readonly lockTimeout: string;
  /** The longest time that a statement may run. 0 means no limit. */
  readonly statementTime: string;
}

/** Changes the variables of a session, and can restore them. */
export class MysqlSession {
  #current: Settings;

  private constructor(
    private readonly connection: Connection,
    private readonly names: Readonly<Record<keyof Settings, string>>,
    /** The values before nestlock changed them. */
    readonly original: Settings,
  ) {
    this.#current = original;
  }

  static async read(connection: Connection, { isolation, statementTime }: MysqlServer): Promise<MysqlSession> {
    const names = {
      autocommit: 'autocommit',
      isolation,
      waitTimeout: 'wait_timeout',
      lockTimeout: 'innodb_lock_wait_timeout',
      statementTime,
    };

    const columns = Object.entries(names).map(([name, variable]) => `@@SESSION.${variable} AS ${name}`);
    const [result] = await connection.query(`SELECT ${columns.join(', ')}`);

    const values = Object.fromEntries(Object.entries(result!.rows[0]!).map(([name, value]) => [name, textOf(value)]));
    return new MysqlSession(connection, names, {
      ...(values as unknown as Settings),
      isolation: `'${values['isolation']}'`,
    });
  }

  async set(changed: Partial<Settings>): Promise<void> {
    const settings = { ...this.#current, ...changed };
    const names = Object.keys(this.names) as (keyof Settings)[];
    const changes = names.filter((name) => settings[name] !== this.#current[name]);
    if (changes.length === 0) return;

    const assignments = changes.map((name) => `@@SESSION.${this.names[name]} = ${settings[name]}`);
    await this.connection.query(`SET ${assignments.join(', ')}`);
    this.#current = settings;
  }
}
