import { randomUUID } from 'node:crypto';
import { createConnection } from 'mysql2/promise';
import type { MariaDbServer } from './mariadb';
import { freePorts, HOST } from './ports';
import { applied, killAll, startMysqlNode } from './replica-mysql';
import { until } from './until';

export interface MysqlGroupOptions {
  readonly mode: 'single-primary' | 'multi-primary';
  /** The number of members. A group needs three members to survive the crash of one. */
  readonly size: 2 | 3;
}

export interface MysqlGroup {
  /** The initial primary, in single-primary mode. */
  readonly first: MariaDbServer;
  /** The member that the group elects after `first`. */
  readonly second: MariaDbServer;
  /** Waits until `second` has applied everything that `first` has committed. */
  replicated(): Promise<void>;
  /**
   * Makes the member `second` lag: it accepts (certifies) transactions but does not apply them. Resolves with a function that ends the lag.
   */
  lag(): Promise<() => void>;
  /** Waits until `second` is a primary. */
  elected(): Promise<void>;
  stop(): Promise<void>;
}

/** Starts a MySQL Group Replication cluster. */
export async function startMysqlGroup({ mode, size }: MysqlGroupOptions): Promise<MysqlGroup> {
  const addresses = (await freePorts(size)).map((port) => `${HOST}:${port}`);
  const conf = [
    ...['plugin-load-add=group_replication.so', `report-host=${HOST}`],
    // Use a single applier thread, so that the one transaction that `lag()` blocks also blocks all later transactions.
    'replica-parallel-workers=1',
    ...[`group-replication-group-name=${randomUUID()}`, `group-replication-group-seeds=${addresses.join()}`],
    ...['group-replication-start-on-boot=OFF', 'group-replication-recovery-get-public-key=ON'],
    `group-replication-ip-allowlist=${HOST}`,
    `group-replication-single-primary-mode=${mode === 'single-primary' ? 'ON' : 'OFF'}`,
  ];
  const members = await Promise.all(
    addresses.map((address, i) =>
      startMysqlNode([
        ...conf,
        `group-replication-local-address=${address}`,
        `group-replication-member-weight=${90 - i}`,
      ]),
    ),
  );
  const [first, second] = members as [MariaDbServer, MariaDbServer];
  try {
    await first.query('SET GLOBAL group_replication_bootstrap_group = ON');
    for (const member of members) await join(member);
    await until('a writable primary', () => first.query('CREATE TABLE IF NOT EXISTS barrier (id serial PRIMARY KEY)'));
  } catch (error) {
    await killAll(members);
    throw error;
  }
  return {
    first,
    second,
    replicated: () => applied(first, second),
    lag: () => lag(first, second),
    elected: () => untilMemberHas(second, "MEMBER_ROLE = 'PRIMARY'"),
    stop: () => killAll(members),
  };
}

async function join(member: MariaDbServer): Promise<void> {
  const { username, password } = new URL(member.url);
  await until('a member to join', () =>
    member.query('START GROUP_REPLICATION USER = ?, PASSWORD = ?', [username, password]),
  );
  await untilMemberHas(member, "MEMBER_STATE = 'ONLINE'");
}

/**
 * Stalls replication on `member` by locking a table there and writing to that table on `writer`. Clients can still use all other tables.
 * Resolves with a function that unlocks the table.
 */
async function lag(writer: MariaDbServer, member: MariaDbServer): Promise<() => void> {
  await applied(writer, member);
  const connection = await createConnection({ uri: member.url, connectTimeout: 60_000 });
  connection.on('error', () => {});
  await connection.query('LOCK TABLES barrier READ');
  await writer.query('INSERT INTO barrier VALUES ()');
  return () => connection.destroy();
}

async function untilMemberHas(member: MariaDbServer, condition: string): Promise<void> {
  const sql = `SELECT 1 FROM performance_schema.replication_group_members WHERE MEMBER_ID = @@server_uuid AND ${condition}`;
  await until(`a member with ${condition}`, async () => (await member.query(sql)).length > 0);
}
