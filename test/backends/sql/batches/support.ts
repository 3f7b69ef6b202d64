import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import type { Database } from '../../../../lib/backends/sql/database/database';
import { PooledDatabase } from '../../../../lib/backends/sql/database/pooled-database';
import type { Row } from '../databases';
import { type Fixture, transactionOn } from '../support';

/** A time in µs that is far ahead of the server's clock. */
export const FUTURE = 4_000_000_000_000_000;
export const HOUR = 3_600_000;

let lists = 0;

/** Returns keys that no other test of the file uses, in ascending order. */
export function newKeys(length: number): string[] {
  lists++;
  return Array.from({ length }, (_, i) => `order:${lists}:${10_000 + i}`);
}

/** Returns claims for new keys. Each claim has its own holder, ttl and label. */
export function newClaims(length: number): RowClaim[] {
  return newKeys(length).map((key, i) => {
    const claim = { row: `lease:${key}`, holder: `holder${i}`, mode: 'exclusive', ttl: (i + 1) * HOUR, fences: 10 };
    return { ...claim, label: i === 0 ? null : 'label'.repeat(i), isFirst: true } as RowClaim;
  });
}

/** Opens a backend, which creates the lock table, and returns the backend's connections. */
export async function openDatabase(fixture: Fixture): Promise<Database> {
  const use = jest.spyOn(PooledDatabase.prototype, 'use');
  await fixture.service({ commandTimeout: '2m' });
  const [database] = use.mock.contexts;
  use.mockRestore();
  return database as Database;
}

export async function readRow(fixture: Fixture, name: string): Promise<Row | undefined> {
  const [row] = await fixture.query(`SELECT * FROM nestlock WHERE nestlock.key = '${name}'`);
  return row;
}

export async function updateRow(fixture: Fixture, name: string, assignments: string): Promise<void> {
  await fixture.query(`UPDATE nestlock SET ${assignments} WHERE nestlock.key = '${name}'`);
}

/** Runs `work` while another transaction has locked the row. */
export async function whileBlocked<T>(fixture: Fixture, name: string, work: () => Promise<T>): Promise<T> {
  const connection = await fixture.pool(1).connect();
  return transactionOn(connection, 'BEGIN', async () => {
    await connection.query(`SELECT 1 FROM nestlock WHERE nestlock.key = '${name}' FOR UPDATE`);
    return work();
  });
}
