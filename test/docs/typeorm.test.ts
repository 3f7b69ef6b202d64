import type { INestApplication, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { getLockBackendToken, LockService } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { DataSource, type EntityManager } from 'typeorm';
import { boot, closeLater, gate, log } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { type Block, blockWith } from './pages';
import { expectAllToHaveRun, run } from './run';

const example = (text: string): Block => blockWith('docs/guide/typeorm.md', text);

const DATABASES = [
  { type: 'postgres', start: startPostgres },
  { type: 'mysql', start: startMariaDb },
];

const CHECKOUTS = [
  { name: 'a lease', service: example('src/checkout.service.ts'), options: 'pool' },
  { name: 'acquireWithin', service: example('this.locks.acquireWithin'), options: "pool, strategy: 'transaction'" },
  { name: "the lock's transaction", service: example('managerOf'), options: "pool, strategy: 'transaction'" },
];

/** Overrides the backend, as the page on testing does. */
async function bootWith(module: Type, backend: TestLockBackend): Promise<INestApplication> {
  const builder = Test.createTestingModule({ imports: [module] });
  const testing = await builder.overrideProvider(getLockBackendToken()).useValue(backend).compile();
  return closeLater(await testing.createNestApplication().init());
}

describe.each(DATABASES)('in $type', ({ type, start }) => {
  let server: { url: string; query(sql: string): Promise<object[]>; stop(): Promise<void> };
  /** Runs at the end of each sale, before the commit. */
  let afterSale: () => unknown;

  beforeAll(async () => {
    server = await start();
  });
  beforeEach(async () => {
    afterSale = () => undefined;
    await server.query('DROP TABLE IF EXISTS product, purchase');
  });
  afterAll(() => server.stop());

  const inDatabase = (block: Block): Block => ({ ...block, text: block.text.replaceAll('postgres', type) });
  const stock = () => server.query('SELECT stock FROM product');
  const purchases = () => server.query('SELECT id FROM purchase');

  describe.each(CHECKOUTS)('the checkout with $name', ({ name, service, options }) => {
    const usesManagerOf = name === "the lock's transaction";

    /** Boots the guide's application, with long timeouts for busy machines. */
    async function startInstance(testBackend?: TestLockBackend) {
      const shop = await run(example('src/shop.ts'));
      const sell = async (manager: EntityManager, id: string): Promise<unknown> => {
        const purchase: unknown = await shop['sell'](manager, id);
        await afterSale();
        return purchase;
      };
      const modules = { './shop.js': { ...shop, sell } };
      const { CheckoutService } = await run(inDatabase(service), { modules });
      const { AppModule } = await run(inDatabase(example('src/app.module.ts')), {
        modules: { ...modules, './checkout.service.js': { CheckoutService } },
        replace: {
          'process.env.DATABASE_URL': `'${server.url}'`,
          '{ pool })': `{ ${options}, commandTimeout: '1m' }), ttl: '3m', waitTimeout: '3m', shutdownTimeout: '3m'`,
        },
      });
      const app = await (testBackend ? bootWith(AppModule as Type, testBackend) : boot(AppModule as Type));
      await app.get(DataSource).manager.save('Product', { id: 'tea', stock: 3 });
      return { app, checkout: (): Promise<unknown> => app.get<any>(CheckoutService).checkout('tea') };
    }

    it('sells three items to three of twelve buyers on two instances', async () => {
      const instances = [await startInstance(), await startInstance()];
      const sales = await Promise.allSettled(Array.from({ length: 12 }, (_, i) => instances[i % 2]!.checkout()));
      const errors = sales.flatMap((sale) => (sale.status === 'rejected' ? [sale.reason.message] : []));
      expect(errors).toEqual(Array(9).fill('Sold out'));
      expect(await stock()).toEqual([{ stock: 0 }]);
      expect(await purchases()).toHaveLength(3);
    });

    it('writes nothing if the method throws', async () => {
      const { checkout } = await startInstance();
      afterSale = () => Promise.reject(new Error('The card was declined.'));
      await expect(checkout()).rejects.toThrow('The card was declined.');
      expect([await stock(), await purchases()]).toEqual([[{ stock: 3 }], []]);
    });

    it(`${usesManagerOf ? 'warns once about' : 'calls'} the commit and rollback hooks of a subscriber`, async () => {
      const { app, checkout } = await startInstance();
      const calls: string[] = [];
      class Confirmations {
        afterTransactionCommit = (): void => void calls.push('commit');
        afterTransactionRollback(): void {
          calls.push('rollback');
        }
      }
      app.get(DataSource).subscribers.push(new Confirmations(), { afterInsert: () => undefined });
      const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
      await checkout();
      afterSale = () => Promise.reject(new Error('The card was declined.'));
      await expect(checkout()).rejects.toThrow('The card was declined.');
      const warnings = emitWarning.mock.calls.map(([text]) => text).filter((text) => /subscriber/.test(String(text)));
      emitWarning.mockRestore();
      const warning =
        /afterTransactionCommit, afterTransactionRollback of the subscriber Confirmations. Use acquireWithin/;
      expect([calls, warnings]).toEqual(
        usesManagerOf ? [[], [expect.stringMatching(warning)]] : [['commit', 'rollback'], []],
      );
    });

    it(`${usesManagerOf ? 'fails' : 'works'} with TestLockBackend`, async () => {
      const { checkout } = await startInstance(new TestLockBackend());
      const outcome = await checkout().then(
        () => 'sold',
        ({ name }: Error) => name,
      );
      expect([outcome, await stock()]).toEqual(
        usesManagerOf ? ['LockConfigError', [{ stock: 3 }]] : ['sold', [{ stock: 2 }]],
      );
    });

    // nestlock cannot see the end of the application's transaction, so a shutdown does not wait for it.
    const survivesShutdown = name !== 'acquireWithin';

    it(`${survivesShutdown ? 'commits' : 'rolls back'} a sale that is in progress at shutdown`, async () => {
      const { app, checkout } = await startInstance();
      const [sold, closing] = [gate(), gate()];
      afterSale = () => (sold.open(), closing.passed);
      const sale = checkout();
      await sold.passed;
      const close = jest.spyOn(app.get(LockService), 'close');
      const closed = app.close();
      await until('the shutdown of the locks', () => close.mock.calls.length > 0);
      if (!survivesShutdown) await closed;
      closing.open();
      const [outcome] = await Promise.allSettled([sale]);
      await closed;
      expect([outcome.status, await stock()]).toEqual(
        survivesShutdown ? ['fulfilled', [{ stock: 2 }]] : ['rejected', [{ stock: 3 }]],
      );
      expect(log.errors).toEqual([]);
    });
  });
});

expectAllToHaveRun('typeorm');
