import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Connection, createConnection } from 'mysql2/promise';
import { movableClock } from './clock';
import { newDatabase } from './new-database';
import { packageVersion } from './package-version';
import { chosenProgram, program } from './program';
import { startOnFreePort } from './server';
import { ServerWithClock } from './server-with-clock';
import { unprivilegedUser } from './unprivileged-user';

export interface MariaDbOptions {
  /** Additional server options in my.cnf syntax, such as `'innodb_lock_wait_timeout=5'` or `'skip-log-bin'`. */
  readonly conf?: readonly string[];
  /** Flushes each commit to disk. Default: false. Committed data survives a killed process either way. */
  readonly durable?: boolean;
  /** Lets `setClock` change the server's clock. */
  readonly movableClock?: boolean;
}

const OTHERWISE = 'Or use a server of your own: set MYSQL_URL for tests that need no faults, pass --url to the demo.';

const MYSQLD = chosenProgram('mysqld');
/** Whether NESTLOCK_TEST_PROGRAMS contains a MySQL server, which `startMariaDb` then starts instead of MariaDB. */
export const IS_MYSQL = MYSQLD !== undefined;
/** The product that `startMariaDb` starts, for test names. */
export const MYSQL_PRODUCT = IS_MYSQL ? 'MySQL' : 'MariaDB';

/**
 * The URL query string that lets mysql2 request the MySQL server's public key. Without TLS, each account needs that key for its first login
 * after a server start. The option is omitted before mysql2 3.26, which does not need it and warns that it is unknown.
 */
const URL_QUERY =
  IS_MYSQL && packageVersion('mysql2').localeCompare('3.26', 'en', { numeric: true }) >= 0
    ? '?allowPublicKeyRetrieval=true'
    : '';

/** Arguments for every server, for example to imitate a managed service: `NESTLOCK_TEST_MYSQL='--sql-require-primary-key'`. */
const EXTRA_ARGUMENTS = (process.env['NESTLOCK_TEST_MYSQL'] ?? '').split(' ').filter(Boolean);

const USER = 'nestlock';
const PASSWORD = 'secret';

/** Disables all disk syncs. Otherwise, creating a table would still wait for the disk, which takes seconds if the disk is busy. */
const NO_DISK_SYNC = [
  ...['--innodb-flush-log-at-trx-commit=2', '--innodb-doublewrite=OFF'],
  ...['--loose-innodb-flush-method=nosync', IS_MYSQL ? '--sync-binlog=0' : '--loose-debug-no-sync'],
];

/** Limits the size of MySQL's redo log. The `--loose` prefix lets versions before 8.0.30, which lack this option, ignore it. */
const SMALL_REDO_LOG = '--loose-innodb-redo-log-capacity=16M';

const SETUP = `
  CREATE DATABASE IF NOT EXISTS test;
  CREATE USER IF NOT EXISTS ${USER}@'%' IDENTIFIED BY '${PASSWORD}';
  GRANT ALL ON *.* TO ${USER}@'%' WITH GRANT OPTION;
`;

/** Finds or installs the server programs. Avoids the package "mariadb-server", which would start a system-wide server. */
export async function mariaDbPrograms(): Promise<{ readonly binary: string; readonly installer: string }> {
  if (MYSQLD) return { binary: MYSQLD, installer: MYSQLD };
  const binary = await program('mariadbd', 'mariadb-server-core', OTHERWISE);
  const installer = await program('mariadb-install-db', 'mariadb-server-core', OTHERWISE);
  await program('my_print_defaults', 'mariadb-client-core', OTHERWISE); // the installer runs it
  return { binary, installer };
}

/** Starts MariaDB, or MySQL if `IS_MYSQL`, with an empty database. Committed data survives `kill()` and a restart. */
export async function startMariaDb(options: MariaDbOptions = {}): Promise<MariaDbServer> {
  const programs = await mariaDbPrograms();
  const before = options.movableClock ? await movableClock() : () => [];
  return startOnFreePort((port) => new MariaDbServer(port, options, { ...programs, before }));
}

/** Returns the server at MYSQL_URL (MariaDB or MySQL), or starts a new one. Use it for tests that inject no faults. */
export async function anyMariaDb(): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['MYSQL_URL'];
  return url ? { url, stop: () => Promise.resolve() } : startMariaDb();
}

interface Programs {
  readonly binary: string;
  readonly installer: string;
  /** Builds the command prefix for a server in `folder`. */
  readonly before: (folder: string) => readonly string[];
}

export class MariaDbServer extends ServerWithClock {
  /** The URL of an account with all privileges. On MySQL it can have a query string, which the URLs of other accounts must also include. */
  readonly url: string;

  constructor(
    port: number,
    { conf = [], durable, movableClock }: MariaDbOptions,
    { binary, installer, before }: Programs,
  ) {
    // Run as an unprivileged user: as root, `mariadb-install-db` would change the owners of files in Debian's package.
    const user = unprivilegedUser('nobody');
    super(
      {
        name: MYSQL_PRODUCT.toLowerCase(),
        user,
        prepare({ folder }) {
          const args = [
            ...['--no-defaults', `--datadir=${join(folder, 'data')}`, `--tmpdir=${folder}`],
            ...(IS_MYSQL ? ['--initialize-insecure', SMALL_REDO_LOG] : ['--skip-test-db', '--skip-name-resolve']),
          ];
          newDatabase(binary, join(folder, 'data'), () =>
            execFileSync(installer, args, { cwd: folder, stdio: 'pipe', ...user }),
          );
          writeFileSync(join(folder, 'setup.sql'), SETUP);
        },
        command: ({ host, folder }) => [
          ...[...before(folder), binary, '--no-defaults', `--datadir=${join(folder, 'data')}`],
          ...[`--bind-address=${host}`, `--port=${port}`, '--skip-name-resolve', '--max-connections=300'],
          ...[`--socket=${join(folder, 'socket')}`, `--pid-file=${join(folder, 'mariadb.pid')}`],
          // Use a private tmpdir: at startup, the server deletes all temporary tables there, including those of other servers.
          `--tmpdir=${folder}`,
          ...[
            '--innodb-buffer-pool-size=32M',
            ...(IS_MYSQL ? [SMALL_REDO_LOG, '--mysqlx=OFF'] : ['--innodb-log-file-size=16M']),
            `--init-file=${join(folder, 'setup.sql')}`,
          ],
          // Skip disk syncs unless `durable` is set. Commits still reach the operating system's cache, so they survive a killed server.
          ...(durable ? [] : NO_DISK_SYNC),
          ...EXTRA_ARGUMENTS,
          ...conf.map((line) => `--${line}`),
        ],
        ready: /ready for connections/,
      },
      port,
      movableClock ?? false,
    );
    this.url = `mysql://${USER}:${PASSWORD}@${this.host}:${port}/test${URL_QUERY}`;
  }

  /** Connects, and retries if the server was so busy that the operating system reset the connection. */
  private async connect(): Promise<Connection> {
    for (;;) {
      try {
        return await createConnection({ uri: this.url, connectTimeout: 60_000 });
      } catch (error) {
        if ((error as { code?: string }).code !== 'ECONNRESET' || !this.running) throw error;
        await sleep(100);
      }
    }
  }

  /** Sends one statement on a new connection, and resolves with the rows. */
  async query<Row = Record<string, unknown>>(sql: string, values: readonly unknown[] = []): Promise<Row[]> {
    const connection = await this.connect();
    try {
      const [rows] = await connection.query(sql, [...values]);
      return Array.isArray(rows) ? (rows as Row[]) : [];
    } finally {
      connection.destroy();
    }
  }
}
