// With `sql_select_limit`, MySQL drops the further rows of a SELECT that has no LIMIT, and reports no error.
import { MysqlDone } from '../../../../lib/backends/sql/mysql/done';
import { MysqlLease } from '../../../../lib/backends/sql/mysql/lease';
import type { Database } from '../../../../lib/backends/sql/database/database';
import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { newClaims, openDatabase, updateRow } from './support';

const on = useDatabase(DATABASES[1]!);
const names = { table: 'nestlock' };
const leases = new MysqlLease(names);
const done = new MysqlDone(names);

let database: Database;
let claims: RowClaim[];

beforeEach(async () => {
  await on().query('SET GLOBAL sql_select_limit = 2');
  database = await openDatabase(on());
  claims = newClaims(6);
  for (const claim of claims) await leases.take(database, claim);
});
afterEach(() => on().query('SET GLOBAL sql_select_limit = DEFAULT'));

it('a batch finds every record of once', async () => {
  const records = claims.map((lease) => ({ row: lease.row.replace('lease', 'done'), lease }));
  for (const { row, lease } of records) await database.query(done.set(row, '1', lease.ttl, lease));

  const rows = records.map(({ row }) => row);
  expect(await done.findAll(database, rows)).toHaveLength(rows.length);
});

it('a batch reads every lease', async () => {
  const found = await leases.readAll(database, claims);
  expect(found.size).toBe(claims.length);
});

it('a renewal reports only the lost lease as lost', async () => {
  const [lost, ...held] = claims;
  await updateRow(on(), lost!.row, 'holder = NULL');

  const { renewed } = await leases.renew(database, claims);
  expect([...renewed]).toEqual(held.map(({ holder }) => holder));
});
