import { load } from '../../../support/orms/install';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { LIBRARIES, type Library } from './libraries';

beforeAll(() => {
  const { StorageDriver, initializeTransactionalContext } = load('typeorm-transactional');
  initializeTransactionalContext({ storageDriver: StorageDriver.ASYNC_LOCAL_STORAGE });
});

describe.each(DATABASES)('after $name has ended the connection of a critical section', (database) => {
  let library: Library;
  afterEach(() => library.close());
  const at = useDatabase(database);

  describe.each(['typeorm-transactional', '@nestjs-cls/transactional'] as const)('with %s', (name) => {
    it.each([
      ['a reentrant call', 'account', { reentrant: true }, false],
      ['a call for another key', 'ledger', {}, false],
      ['a reentrant call in a new transaction', 'account', { reentrant: true }, true],
    ])('%s does not run', async (_, key, options, isNew) => {
      library = await LIBRARIES[name]({
        type: database.name === 'PostgreSQL' ? 'postgres' : 'mysql',
        url: at().server.url,
      });
      const { transactions, transactional, requiresNew, query } = library;
      const locks = await at().service({ strategy: 'transaction' }, { transactions });
      const credit = jest.fn(() => query("INSERT INTO writes VALUES ('credit')"));
      let failure: unknown;
      const transfer = async (): Promise<void> => {
        await query("INSERT INTO writes VALUES ('debit')");
        const [connection] = await query(database.connectionIdQuery);
        await at().kill(connection!['id']);
        const { queryRunner } = transactions.tx as { queryRunner: { isReleased: boolean } };
        // Releases the query runner once mysql2 has noticed the closed connection, because TypeORM's MySQL driver does not release it.
        if (database.name !== 'PostgreSQL') {
          const isClosed = (error: Error): boolean => error.message.includes('closed state');
          await until('mysql2 to notice', () => query('SELECT 1').then(() => false, isClosed));
          await (queryRunner as any).release();
        }
        await until('TypeORM to notice', () => queryRunner.isReleased);
        const call = () => locks.run(key, credit, options);
        failure = await (isNew ? requiresNew(call) : call()).catch((error: unknown) => error);
      };
      await expect(transactional(() => locks.run('account', transfer))).rejects.toThrow();
      expect(failure).toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'rolledBack', key: 'account' });
      expect([credit.mock.calls, await at().written()]).toEqual([[], []]);
    });
  });
});
