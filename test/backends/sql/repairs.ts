import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import type { Database } from './databases';

/** Changes after which nestlock refuses the table, as clauses of ALTER TABLE. */
const POSTGRES_CHANGES = {
  'a column of another type': 'ALTER shared TYPE json',
  'a column of another type with a default':
    'ALTER awaited DROP DEFAULT, ALTER awaited TYPE int USING awaited::int, ALTER awaited SET DEFAULT 0',
  'varchar instead of text': 'ALTER key TYPE varchar(255), ALTER holder TYPE varchar(255)',
  'a column that is too short': 'ALTER label TYPE varchar(1)',
  'integer instead of bigint': 'ALTER fence TYPE int USING 0',
  'missing columns': 'DROP label, DROP awaited',
  'a column without its default': 'ALTER version DROP DEFAULT',
  'a required column of a tool': `ADD "Tenant" text NOT NULL DEFAULT ''; ALTER TABLE %s ALTER "Tenant" DROP DEFAULT`,
  'no primary key': 'DROP CONSTRAINT %s_pkey',
  'a surrogate primary key': 'DROP CONSTRAINT %s_pkey, ADD id serial PRIMARY KEY',
};

const MYSQL_CHANGES = {
  'case-insensitive keys': 'CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci',
  'another engine': 'ENGINE = MyISAM',
  'a column of another type': 'MODIFY fence DECIMAL(20) NOT NULL, MODIFY holder TEXT',
  'missing columns': 'DROP label, DROP shared',
  'a column that is too short': 'MODIFY holder VARCHAR(10)',
  'a column without its default': 'ALTER version DROP DEFAULT',
  'a required column of a tool': 'ADD tenant INT NOT NULL',
  'a surrogate primary key': 'DROP PRIMARY KEY, ADD id INT AUTO_INCREMENT PRIMARY KEY',
};

/** Returns one case for each such change, with a table name of its own and the script that alters that table. */
export function refusedTablesOf(database: Database): { name: string; table: string; alteration: string }[] {
  const changes = database.name === 'PostgreSQL' ? POSTGRES_CHANGES : MYSQL_CHANGES;
  return Object.entries(changes).map(([name, change], i) => {
    const table = `altered${i}`;
    return { name, table, alteration: `ALTER TABLE ${table} ${change.replaceAll('%s', table)}` };
  });
}

/** Returns the statements at the end of a message. */
export function repairIn(message: string): string {
  const [, repair] = / run: (.*ALTER TABLE.*;)$/m.exec(message) ?? [];
  if (repair === undefined) throw new Error(`Expected a message that ends with a repair, got: ${message}`);
  return repair;
}

/** Runs several statements on one new connection, as an operator's client does. */
export async function runScript(url: string, script: string): Promise<void> {
  if (url.startsWith('mysql')) {
    const connection = await createConnection({ uri: url, multipleStatements: true });
    await connection.query(script).finally(() => connection.end());
    return;
  }

  const client = new Client(url);
  await client.connect();
  await client.query(script).finally(() => client.end());
}

/** The error codes of PostgreSQL and MySQL for a lock timeout. */
const LOCK_TIMEOUTS: readonly unknown[] = ['55P03', 'ER_LOCK_WAIT_TIMEOUT'];

/** Runs a script, and repeats it after a lock timeout, which a busy machine can cause. */
export async function repeatAfterLockTimeout(url: string, script: string): Promise<void> {
  for (;;) {
    try {
      return await runScript(url, script);
    } catch (error) {
      const isLockTimeout = LOCK_TIMEOUTS.includes((error as { code?: string }).code);
      if (!isLockTimeout) throw error;
    }
  }
}
