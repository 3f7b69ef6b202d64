import { execFileSync } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Pool, type QueryResultRow } from 'pg';
import { movableClock } from './clock';
import type { Host } from './network';
import { newDatabase } from './new-database';
import { program } from './program';
import { startOnFreePort } from './server';
import { ServerWithClock } from './server-with-clock';
import { unprivilegedUser } from './unprivileged-user';

export interface PostgresOptions {
  /** Additional lines for postgresql.conf, such as `'max_connections = 20'` or `'log_statement = all'`. */
  readonly conf?: readonly string[];
  /** Flushes each commit to disk. Default: false. Committed data survives killed processes either way. */
  readonly durable?: boolean;
  /**
   * Lets `setClock` change the server's clock. While the clock is ahead of the real time, the timeouts of waiting sessions do not fire when
   * due, because libfaketime gives the real time to a signal handler that interrupts a wait. To test a forward jump, start with the clock
   * set back.
   */
  readonly movableClock?: boolean;
  /** The network namespace of the server. Default: this machine. */
  readonly on?: Host;
}

const OTHERWISE =
  'Or use a server of your own: set POSTGRES_URL for tests that need no faults, pass --url to the demo.';

const USER = 'tester';
const PASSWORD = 'secret';

/**
 * Removes the shared memory segment of a killed server, whose id is in line 7 of postmaster.pid. Also removes that file, because the
 * server would not restart if another process had its pid.
 */
export const REMOVE_LEFTOVERS =
  'if cd data && [ -e postmaster.pid ]; then ipcrm -m "$(sed -n "7s/.* //p" postmaster.pid)"; rm postmaster.pid; fi';

/**
 * Requests an immediate shutdown. SIGTERM would wait for the clients. SIGINT would send each session an error, which a pool emits even
 * after `end()` has resolved, and which would fail the test that ran last.
 */
export const STOP_SIGNAL = 'SIGQUIT';

export function postgresProgram(): Promise<string> {
  return program('postgres', 'postgresql', OTHERWISE);
}

/** Starts PostgreSQL with an empty database. Committed data survives `kill()` and a restart. */
export async function startPostgres(options: PostgresOptions = {}): Promise<PostgresServer> {
  const binary = await postgresProgram();
  const before = options.movableClock ? await movableClock() : () => [];
  return startOnFreePort((port) => new PostgresServer(port, options, binary, before));
}

/** Returns the server at POSTGRES_URL, or starts a new one. Use it for tests that inject no faults. */
export async function anyPostgres(): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['POSTGRES_URL'];
  return url ? { url, stop: () => Promise.resolve() } : startPostgres();
}

export class PostgresServer extends ServerWithClock {
  /** The connection URL of a superuser account. */
  readonly url: string;
  /**
   * The connection pool for `query`. It reuses connections, because many tests poll and each new one costs the server 30 ms of CPU time.
   */
  private readonly pool: Pool;

  /** @param before - builds the command prefix for a server in `folder` */
  constructor(
    port: number,
    { conf = [], durable, movableClock, on }: PostgresOptions,
    binary: string,
    before: (folder: string) => readonly string[],
  ) {
    const user = unprivilegedUser('postgres');
    super(
      {
        name: 'postgres',
        user,
        on,
        prepare({ host, folder }) {
          const password = join(folder, 'password');
          writeFileSync(password, PASSWORD);
          const args = [
            ...['--pgdata', join(folder, 'data'), '--username', USER, '--pwfile', password, '--auth', 'scram-sha-256'],
            ...['--locale', 'C.UTF-8', '--encoding', 'UTF8', '--no-sync'],
          ];
          const data = join(folder, 'data');
          newDatabase(binary, data, () =>
            execFileSync(join(dirname(binary), 'initdb'), args, { cwd: folder, stdio: 'pipe', ...user }),
          );
          const lines = [
            ...[`listen_addresses = '${host}'`, `port = ${port}`, `unix_socket_directories = '${folder}'`],
            // With mmap, shared memory is in the data directory, so a killed server leaves nothing in /dev/shm.
            ...['max_connections = 200', 'dynamic_shared_memory_type = mmap'],
            ...(durable ? [] : ['fsync = off', 'full_page_writes = off']),
          ];
          if (on) appendFileSync(join(data, 'pg_hba.conf'), 'host all all samenet scram-sha-256\n');
          appendFileSync(join(folder, 'data/postgresql.conf'), ['', ...lines, ...conf, ''].join('\n'));
        },
        command: ({ folder }) => [...before(folder), binary, '-D', join(folder, 'data')],
        ready: /database system is ready to accept connections/,
        stopSignal: STOP_SIGNAL,
        tidy: REMOVE_LEFTOVERS,
      },
      port,
      movableClock ?? false,
    );
    this.url = `postgres://${USER}:${PASSWORD}@${this.host}:${port}/postgres`;
    // Reach a server in another network namespace through the Unix socket in its folder.
    const connectionString = on ? `${this.url}?host=${this.folder}` : this.url;
    this.pool = new Pool({ connectionString, max: 50, idleTimeoutMillis: 200, allowExitOnIdle: true });
    // Ignore the error events of the pool and its clients, because a test may kill the server at any moment.
    this.pool.on('error', () => {});
    this.pool.on('connect', (client) => client.on('error', () => {}));
  }

  /** Sends one statement on a pooled connection with a clean session state, and resolves with the rows. */
  async query<Row extends QueryResultRow>(sql: string, values: readonly unknown[] = []): Promise<Row[]> {
    const client = await this.pool.connect();
    let isReusable = false;
    try {
      const { rows } = await client.query<Row>(sql, [...values]);
      await client.query('DISCARD ALL');
      isReusable = true;
      return rows;
    } finally {
      client.release(!isReusable);
    }
  }
}
