// The statements that read and write the records of `once` in batches.
import type { Database } from '../../../../lib/backends/sql/database/database';
import type { DoneRecord } from '../../../../lib/backends/sql/done-work';
import { MysqlDone } from '../../../../lib/backends/sql/mysql/done';
import { PostgresDone } from '../../../../lib/backends/sql/postgres/done';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { FUTURE, HOUR, newClaims, openDatabase, readRow, updateRow, whileBlocked } from './support';

describe.each(DATABASES)('$name: a batch of records', (kind) => {
  const on = useDatabase(kind);
  const isPostgres = kind === DATABASES[0];
  const names = { table: 'nestlock' };
  const statements = isPostgres ? new PostgresDone(names) : new MysqlDone(names);

  let database: Database;
  let records: DoneRecord[];
  /** The record that a test disturbs, and the row names of the other records. */
  let victim: DoneRecord;
  let others: string[];

  beforeEach(async () => {
    database = await openDatabase(on());
    records = newClaims(4).map((lease, i) => {
      return { row: lease.row.replace('lease', 'done'), began: String(100 + i), ms: lease.ttl, lease };
    });
    victim = records[1]!;
    others = records.filter((record) => record !== victim).map(({ row }) => row);

    const leases = records.map(({ lease }) => `('${lease.row}', '${lease.holder}', ${FUTURE}, ${FUTURE})`);
    const key = isPostgres ? 'key' : '`key`';
    await on().query(`INSERT INTO nestlock (${key}, holder, expires_at, used_at) VALUES ${leases.join(', ')}`);
  });

  async function setAll(list = records): Promise<string[]> {
    const written = await statements.setAll(database, list);
    return [...written].sort();
  }

  it('stores the start and the expiry of new and existing records, and protects them from the purge', async () => {
    await setAll([{ ...victim, began: '1', ms: 1 }]);
    const rows = records.map(({ row }) => row);
    expect(await setAll()).toEqual(rows);

    const found = await statements.findAll(database, [...rows, 'done:missing']);
    expect(found).toHaveLength(rows.length);
    for (const { row, began, ms } of records) {
      expect(found).toContainEqual(expect.objectContaining({ name: row, began }));

      const { expires_at: ends, used_at: used } = (await readRow(on(), row))!;
      const remainingMs = (Number(ends) - Number(found[0]!['now'])) / 1_000;
      expect(Math.round(remainingMs / HOUR)).toBe(ms / HOUR);
      expect(Number(used)).toBeGreaterThanOrEqual(Number(ends));
    }
  });

  it('keeps a later start', async () => {
    await setAll([{ ...victim, began: '999' }]);
    await setAll();
    expect(await statements.findAll(database, [victim.row])).toMatchObject([{ began: '999' }]);
  });

  it.each([
    ['was taken over', "holder = 'other'"],
    ['has expired', 'expires_at = 1'],
  ])('does not record work whose lease %s', async (_, change) => {
    await updateRow(on(), victim.lease.row, change);
    expect(await setAll()).toEqual(others);
    expect(await readRow(on(), victim.row)).toBeUndefined();
  });

  it.each([
    ['an earlier start', { began: '1', ms: 100 * HOUR }],
    ['an earlier expiry', { ms: 1 }],
  ])('does not mistake a record with %s for its own write', async (_, earlier) => {
    await setAll([{ ...victim, ...earlier }]);
    await updateRow(on(), victim.lease.row, "holder = 'other'");
    expect(await setAll()).toEqual(others);
  });

  it('skips a lease that another transaction has locked, and may be taking over', async () => {
    expect(await whileBlocked(on(), victim.lease.row, setAll)).toEqual(others);
    expect(await readRow(on(), victim.row)).toBeUndefined();
  });

  it('does not wait for a blocked record', async () => {
    await setAll([{ ...victim, began: '1' }]);
    const outcome = await whileBlocked(on(), victim.row, setAll).catch(({ code }: { code: string }) => code);
    expect(outcome).toEqual(isPostgres ? '55P03' : others);
  });
});
