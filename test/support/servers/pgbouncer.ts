import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { PostgresServer } from './postgres';
import { program } from './program';
import { Server, startOnFreePort } from './server';
import { unprivilegedUser } from './unprivileged-user';

export interface PgBouncerOptions {
  /** The pool mode: how long a client keeps its PostgreSQL connection. Default: 'transaction'. */
  readonly mode?: 'session' | 'transaction' | 'statement';
  /** Additional lines for pgbouncer.ini, such as `'default_pool_size = 2'`. */
  readonly conf?: readonly string[];
}

export function pgBouncerProgram(): Promise<string> {
  return program('pgbouncer', 'pgbouncer');
}

/** Starts PgBouncer in front of the given PostgreSQL server. */
export async function startPgBouncer(
  postgres: PostgresServer,
  options: PgBouncerOptions = {},
): Promise<PgBouncerServer> {
  const binary = await pgBouncerProgram();
  return startOnFreePort((port) => new PgBouncerServer(port, postgres, options, binary));
}

export class PgBouncerServer extends Server {
  /** The URL of the PostgreSQL server, with PgBouncer's port. */
  readonly url: string;

  constructor(port: number, postgres: PostgresServer, options: PgBouncerOptions, binary: string) {
    const { mode = 'transaction', conf = [] } = options;
    const url = new URL(postgres.url);
    super(
      {
        name: 'pgbouncer',
        user: unprivilegedUser('postgres'),
        prepare({ host, folder }) {
          const users = join(folder, 'users');
          writeFileSync(users, `"${url.username}" "${url.password}"\n`);
          const lines = [
            ...['[databases]', `* = host=${postgres.host} port=${postgres.port}`, '[pgbouncer]'],
            ...[`listen_addr = ${host}`, `listen_port = ${port}`, 'unix_socket_dir =', `pool_mode = ${mode}`],
            'max_client_conn = 1000',
            ...['auth_type = scram-sha-256', `auth_file = ${users}`, `admin_users = ${url.username}`],
          ];
          writeFileSync(join(folder, 'pgbouncer.ini'), [...lines, ...conf, ''].join('\n'));
        },
        command: ({ folder }) => [binary, join(folder, 'pgbouncer.ini')],
        ready: /process up: PgBouncer/,
        // Stop with SIGQUIT, because since PgBouncer 1.23, SIGTERM waits for the clients to disconnect.
        stopSignal: 'SIGQUIT',
      },
      port,
    );
    url.port = `${port}`;
    this.url = url.href;
  }
}
