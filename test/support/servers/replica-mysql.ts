import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { IS_MYSQL, type MariaDbOptions, mariaDbPrograms, MariaDbServer } from './mariadb';
import { startProxy, type TcpProxy } from './proxy';
import type { ReplicaPair } from './replica';
import { startOnFreePort } from './server';
import { until } from './until';

export type MysqlPair = ReplicaPair<MariaDbServer, MariaDbServer>;

/** Starts a MySQL source with one replica. `conf` applies to the source. */
export async function startMysqlPair(
  mode: 'semi-sync' | 'async',
  { conf = [] }: Pick<MariaDbOptions, 'conf'> = {},
): Promise<MysqlPair> {
  const plugin = (role: string): string[] => (mode === 'async' ? [] : [`plugin-load-add=semisync_${role}.so`]);
  const [primary, standby] = await Promise.all([
    startMysqlNode([...plugin('source'), ...conf]),
    startMysqlNode(plugin('replica')),
  ]);
  const link = await startProxy(primary);
  const stop = async (): Promise<void> => {
    await link.close();
    await killAll([primary, standby]);
  };
  try {
    await follow(standby, link, mode);
    if (mode === 'semi-sync') {
      await until('the replica', async () => (await statusOf(primary, 'Rpl_semi_sync_source_clients')) === '1');
      await primary.query('SET GLOBAL rpl_semi_sync_source_enabled = ON');
    }
  } catch (error) {
    await stop();
    throw error;
  }
  return { primary, standby, link, replicated: () => applied(primary, standby), promote: () => promote(standby), stop };
}

/** Starts MySQL 8.4 or later with GTIDs, its own identity and an empty binary log. */
export async function startMysqlNode(conf: readonly string[]): Promise<MariaDbServer> {
  if (!IS_MYSQL) throw new Error('Expected MySQL, got MariaDB. Add the bin folder of MySQL to NESTLOCK_TEST_PROGRAMS.');
  const programs = { ...(await mariaDbPrograms()), before: () => [] };
  const node = await startOnFreePort((port) => {
    const options = { conf: [`server-id=${port}`, 'gtid-mode=ON', 'enforce-gtid-consistency', ...conf] };
    const server = new MariaDbServer(port, options, programs);
    // Delete auto.cnf, so that MySQL generates a new server UUID. All copies of the cached data directory contain the same UUID.
    rmSync(join(server.folder, 'data/auto.cnf'), { force: true });
    return server;
  });
  await node.query('RESET BINARY LOGS AND GTIDS');
  return node;
}

/** Waits until `replica` has applied everything that `source` has committed. */
export async function applied(source: MariaDbServer, replica: MariaDbServer): Promise<void> {
  const [executed] = await source.query<{ gtids: string }>('SELECT @@gtid_executed AS gtids');
  await untilExecuted(replica, executed!.gtids);
}

/** Returns the value of a global status variable. */
export async function statusOf(server: MariaDbServer, name: string): Promise<string | undefined> {
  const [row] = await server.query<{ Value: string }>('SHOW GLOBAL STATUS LIKE ?', [name]);
  return row?.Value;
}

/** Kills the servers and removes their folders. Killing avoids an orderly shutdown, in which each server would wait for the others. */
export async function killAll(servers: readonly MariaDbServer[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill().then(() => server.stop())));
}

async function follow(replica: MariaDbServer, source: TcpProxy, mode: 'semi-sync' | 'async'): Promise<void> {
  const { username, password } = new URL(source.url);
  if (mode === 'semi-sync') await replica.query('SET GLOBAL rpl_semi_sync_replica_enabled = ON');
  await replica.query(
    'CHANGE REPLICATION SOURCE TO SOURCE_HOST = ?, SOURCE_PORT = ?, SOURCE_USER = ?, SOURCE_PASSWORD = ?, ' +
      'SOURCE_AUTO_POSITION = 1, SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 1000, GET_SOURCE_PUBLIC_KEY = 1',
    [source.host, source.port, username, password],
  );
  await replica.query('SET GLOBAL super_read_only = ON');
  await replica.query('START REPLICA');
}

async function promote(replica: MariaDbServer): Promise<void> {
  await replica.query('STOP REPLICA IO_THREAD');
  const [status] = await replica.query<{ Retrieved_Gtid_Set: string }>('SHOW REPLICA STATUS');
  await untilExecuted(replica, status!.Retrieved_Gtid_Set);
  await replica.query('STOP REPLICA');
  await replica.query('SET GLOBAL read_only = OFF');
}

async function untilExecuted(server: MariaDbServer, gtids: string): Promise<void> {
  const sql = 'SELECT 1 FROM DUAL WHERE GTID_SUBSET(?, @@gtid_executed)';
  await until(`the transactions ${gtids}`, async () => (await server.query(sql, [gtids])).length > 0);
}
