import { execFileSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Client, type QueryResultRow } from 'pg';
import {
  type PostgresOptions,
  postgresProgram,
  type PostgresServer,
  REMOVE_LEFTOVERS,
  startPostgres,
  STOP_SIGNAL,
} from './postgres';
import { startProxy, type TcpProxy } from './proxy';
import type { ReplicaPair } from './replica';
import { Server, startOnFreePort } from './server';
import { until } from './until';
import { unprivilegedUser } from './unprivileged-user';

export type PostgresPair = ReplicaPair<PostgresServer, PostgresStandby>;

/** Starts a PostgreSQL primary with one streaming standby. `conf` applies to both servers. */
export async function startPostgresPair(
  mode: 'sync' | 'async',
  { conf = [] }: Pick<PostgresOptions, 'conf'> = {},
): Promise<PostgresPair> {
  // Resolve symbolic links, because pg_basebackup is looked up in the folder of the real `postgres` executable.
  const binary = realpathSync(await postgresProgram());
  // Disable the replication timeouts, so that the replication connection survives however long a test blocks it.
  const primary = await startPostgres({ conf: ['wal_sender_timeout = 0', 'wal_receiver_timeout = 0', ...conf] });
  const link = await startProxy(primary);
  const standby = await startOnFreePort((port) => new PostgresStandby(port, binary, primary, link)).catch(
    async (error: unknown) => {
      await Promise.all([link.close(), primary.stop()]);
      throw error;
    },
  );
  if (mode === 'sync') {
    // Enable synchronous replication only after the standby has copied the primary's files, so that it does not inherit the setting.
    await primary.query("ALTER SYSTEM SET synchronous_standby_names = '*'");
    await primary.query('SELECT pg_reload_conf()');
  }
  const hasStandby = async (condition: string, value: unknown): Promise<boolean> =>
    (await primary.query(`SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND ${condition}`, [value]))
      .length > 0;
  await until(`a standby in ${mode} mode`, () => hasStandby('sync_state = $1', mode));
  // Force a checkpoint, so that the checkpointer process reloads the configuration. Only then do commits wait for a synchronous standby.
  await primary.query('CHECKPOINT');
  return {
    primary,
    standby,
    link,
    async replicated() {
      const [written] = await primary.query<{ lsn: string }>('SELECT pg_current_wal_lsn() AS lsn');
      await until('the standby to catch up', () => hasStandby('replay_lsn >= $1', written!.lsn));
    },
    async promote() {
      await standby.query('SELECT pg_promote(true, 120)');
    },
    async stop() {
      await link.close(); // otherwise the primary's shutdown would wait for a blocked standby
      await Promise.all([primary.stop(), standby.stop()]);
    },
  };
}

export class PostgresStandby extends Server {
  /** The standby's connection URL, with the credentials of the primary's superuser. */
  readonly url: string;

  constructor(port: number, binary: string, primary: PostgresServer, link: TcpProxy) {
    const user = unprivilegedUser('postgres');
    super(
      {
        name: 'postgres-standby',
        user,
        prepare({ folder }) {
          const args = [
            ...['--dbname', primary.url, '--pgdata', join(folder, 'data')],
            ...['--write-recovery-conf', '--checkpoint=fast', '--no-sync'],
          ];
          execFileSync(join(dirname(binary), 'pg_basebackup'), args, { cwd: folder, stdio: 'pipe', ...user });
        },
        command: ({ folder }) => [
          ...[binary, '-D', join(folder, 'data'), '-p', String(port), '-k', folder],
          ...['-c', `primary_conninfo=${link.url}`, '-c', 'wal_retrieve_retry_interval=200'],
        ],
        ready: /database system is ready to accept (read-only )?connections/,
        stopSignal: STOP_SIGNAL,
        tidy: REMOVE_LEFTOVERS,
      },
      port,
    );
    this.url = Object.assign(new URL(primary.url), { port: String(port) }).href;
  }

  /** Sends one statement on a new connection, and resolves with the rows. */
  async query<Row extends QueryResultRow>(sql: string, values: readonly unknown[] = []): Promise<Row[]> {
    const client = new Client(this.url).on('error', () => {});
    await client.connect();
    try {
      return (await client.query<Row>(sql, [...values])).rows;
    } finally {
      await client.end();
    }
  }
}
