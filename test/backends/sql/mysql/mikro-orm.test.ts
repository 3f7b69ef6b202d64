// On MySQL, MikroORM reports the number of changed rows only if a statement asks for it.
import { updateVersioned } from '../../../../lib/backends/sql/mysql';
import { MYSQL_PRODUCT, startMariaDb } from '../../../support/servers/mariadb';
import { ORMS } from '../../../support/orms/orms';

it('updateVersioned detects a conflict in a transaction of MikroORM', async () => {
  await using cleanup = new AsyncDisposableStack();
  const server = await startMariaDb();
  cleanup.defer(() => server.stop());
  const orm = await ORMS[MYSQL_PRODUCT]!['MikroORM']!(server.url);
  cleanup.defer(async () => void (await orm.close()));

  await server.query('CREATE TABLE account (id int PRIMARY KEY, name text, version int)');
  await server.query("INSERT INTO account VALUES (7, 'old', 1)");
  const update = { table: 'account', id: 7, version: 1, set: { name: 'new' } };
  const updateInTransaction = (): Promise<void> => orm.transaction((manager) => updateVersioned(manager, update));

  await updateInTransaction();
  await expect(updateInTransaction()).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
  expect(await server.query('SELECT * FROM account')).toEqual([{ id: 7, name: 'new', version: 2 }]);
});
