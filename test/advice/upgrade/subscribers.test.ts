// Follows the message of managerOf() about transaction hooks, while an instance of the previous release is running.
import type { Lock } from 'nestlock';
import { managerOf } from 'nestlock/postgres';
import { DataSource } from 'typeorm';
import { DATABASES } from '../../backends/sql/databases';
import { closeLater, useDatabase } from '../../backends/sql/support';
import { errorOf } from '../../nest/support';
import { expectNoLostUpdate, runsOnce } from '../support';
import { startOld } from './previous-sql';

const at = useDatabase(DATABASES[0]!);

it('acquireWithin calls the hooks, and keeps the locks and records', async () => {
  const source = await new DataSource({ type: 'postgres', url: at().server.url }).initialize();
  closeLater(() => source.destroy());
  const afterTransactionCommit = jest.fn();
  source.subscribers.push({ afterTransactionCommit });

  const old = await startOld(at(), { strategy: 'transaction' });
  await runsOnce(old, 'invoice');
  const locks = await at().service({ strategy: 'transaction' });
  const { message } = await errorOf(locks.run('account', (lock: Lock) => managerOf(lock, source)));
  expect(message).toContain('Use acquireWithin() with the same key in dataSource.transaction()');

  const advised = (work: () => Promise<void>) =>
    source.transaction(async (tx) => {
      await locks.acquireWithin(tx, 'account');
      await work();
    });
  await expectNoLostUpdate((work) => old.run('account', work), advised);
  expect(afterTransactionCommit).toHaveBeenCalledTimes(2);

  const invoice = await source.transaction((tx) => locks.acquireWithin(tx, 'invoice', { once: '1d' }));
  expect(invoice.done).toBe(true);
});
