import type { INestApplication, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { getLockBackendToken, getLockServiceToken, LockService, LockUnavailableError } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { DataSource, type EntityManager } from 'typeorm';
import { boot, closeLater, gate, log } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { type Block, blockWith } from './pages';
import { expectAllToHaveRun, run } from './run';
import { loadShop } from './shop';

const example = (text: string): Block => blockWith('docs/guide/typeorm.md', text);

const DATABASES = [
  { type: 'postgres', start: startPostgres },
  { type: 'mysql', start: startMariaDb },
];

const APP_MODULE = example('// src/app.module.ts');

const WITHIN = { name: 'acquireWithin', service: example('this.locks.acquireWithin'), module: APP_MODULE };
const CHECKOUTS = [WITHIN, { name: "the lock's transaction", service: example('managerOf'), module: APP_MODULE }];
type Checkout = (typeof CHECKOUTS)[number];

/** Boots the application with a test backend in each module. */
async function bootForTest(AppModule: Type): Promise<{ app: INestApplication; ledger: TestLockBackend }> {
  const ledger = new TestLockBackend();
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(getLockBackendToken())
    .useValue(new TestLockBackend())
    .overrideProvider(getLockBackendToken('ledger'))
    .useValue(ledger)
    .compile();
  const app = await module.createNestApplication().init();
  return { app: closeLater(app), ledger };
}

/** Swaps the two `LockModule` imports, which the guide advises against. */
function withLedgerLast(block: Block): Block {
  const [ledger, leases] = block.text.match(/^ {4}LockModule\.forRootAsync.*?^ {4}\}\),/gms)!;
  return { ...block, text: block.text.replace(leases!, ledger).replace(ledger, leases!) };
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

  /** Loads the guide's application, with long timeouts for busy machines. */
  async function load({ service, module }: Checkout) {
    const modules = await loadShop(inDatabase(service), () => afterSale());
    const { CheckoutService } = modules['./checkout.service.js'];
    const { AppModule } = await run(inDatabase(module), {
      modules,
      replace: {
        'process.env.DATABASE_URL': `'${server.url}'`,
        '({ backend:': "({ ttl: '3m', waitTimeout: '3m', shutdownTimeout: '3m', backend:",
        '({ pool': "({ commandTimeout: '1m', pool",
      },
    });
    return { AppModule: AppModule as Type, CheckoutService: CheckoutService as Type, shop: modules['./shop.js'] };
  }

  /** Boots the guide's application with three items in stock. */
  async function startWith(variant: Checkout, bootApp: (module: Type) => Promise<INestApplication> = boot) {
    const { AppModule, CheckoutService } = await load(variant);
    const app = await bootApp(AppModule);
    await app.get(DataSource).manager.save('Product', { id: 'tea', stock: 3 });
    const service = app.get(CheckoutService);
    return { app, checkout: (id = 'tea'): Promise<unknown> => service.checkout(id) };
  }

  /** Runs the body of the guide's test. */
  async function runConcurrencyTest(variant: Checkout): Promise<void> {
    const { AppModule, CheckoutService, shop } = await load(variant);
    const { test } = await run(example('concurrent checkouts'), {
      modules: { './app.module.js': { AppModule }, './checkout.service.js': { CheckoutService }, './shop.js': shop },
      replace: { "it('loses no update in 50 concurrent checkouts', ": 'export const test = (' },
    });
    await test();
  }

  it('acquireWithin excludes nobody with TestLockBackend', async () => {
    const { app } = await startWith(WITHIN, async (module) => (await bootForTest(module)).app);
    const ledger = app.get<LockService>(getLockServiceToken('ledger'));
    const source = app.get(DataSource);
    const lock = (tx: EntityManager) => ledger.acquireWithin(tx, 'product:tea', { waitTimeout: 0 });

    await source.transaction(async (first) => {
      await lock(first);
      await expect(source.transaction(lock)).resolves.toHaveProperty('fencingToken');
    });
  });

  describe.each(CHECKOUTS)('the checkout with $name', (variant) => {
    const { name } = variant;
    const usesManagerOf = name === "the lock's transaction";
    const startInstance = () => startWith(variant);

    it('sells three items to three of twelve buyers on two instances', async () => {
      const instances = [await startInstance(), await startInstance()];
      const sales = await Promise.allSettled(Array.from({ length: 12 }, (_, i) => instances[i % 2]!.checkout()));
      const errors = sales.flatMap((sale) => (sale.status === 'rejected' ? [sale.reason.message] : []));
      expect(errors).toEqual(Array(9).fill('Sold out'));
      expect(await stock()).toEqual([{ stock: 0 }]);
      expect(await purchases()).toHaveLength(3);
    });

    it('sells nothing under another spelling of the id', async () => {
      const { checkout } = await startInstance();
      await expect(checkout('TEA')).rejects.toThrow(/Not Found|Could not find/);
      expect(await stock()).toEqual([{ stock: 3 }]);
    });

    it("passes the guide's concurrency test", async () => {
      await expect(runConcurrencyTest(variant)).resolves.toBeUndefined();
    });

    it('writes nothing if the method throws', async () => {
      const { checkout } = await startInstance();
      afterSale = () => Promise.reject(new Error('The card was declined.'));
      await expect(checkout()).rejects.toThrow('The card was declined.');
      expect([await stock(), await purchases()]).toEqual([[{ stock: 3 }], []]);
    });

    it(`${usesManagerOf ? 'refuses' : 'calls'} the commit and rollback hooks of a subscriber`, async () => {
      const { app, checkout } = await startInstance();
      const calls: string[] = [];
      class Confirmations {
        afterTransactionCommit = (): void => void calls.push('commit');
        afterTransactionRollback(): void {
          calls.push('rollback');
        }
      }
      app.get(DataSource).subscribers.push(new Confirmations(), { afterInsert: () => undefined });
      if (usesManagerOf) {
        const refusal =
          /afterTransactionCommit, afterTransactionRollback of the subscriber Confirmations. Use acquireWithin/;
        await expect(checkout()).rejects.toThrow(refusal);
        expect(await stock()).toEqual([{ stock: 3 }]);
        return;
      }

      await checkout();
      afterSale = () => Promise.reject(new Error('The card was declined.'));
      await expect(checkout()).rejects.toThrow('The card was declined.');
      expect(calls).toEqual(['commit', 'rollback']);
    });

    it(`${usesManagerOf ? 'fails' : 'works'} with TestLockBackend`, async () => {
      const { checkout } = await startWith(variant, async (module) => (await bootForTest(module)).app);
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

  describe('the two modules', () => {
    it('share one table, and start without a warning', async () => {
      await startWith(WITHIN);
      const tables = await server.query(
        "SELECT table_name AS name FROM information_schema.tables WHERE table_name LIKE 'nestlock%'",
      );
      expect(tables).toEqual([{ name: 'nestlock' }]);
      expect(log.warnings).toEqual([]);
    });

    it('differ in their startup messages', async () => {
      await startWith(WITHIN);
      const endings = log.messages.flatMap((message) => /^Locks are kept .*"(.*)/.exec(message)?.[1] ?? []);
      expect(endings.sort()).toEqual([", with the strategy 'transaction'.", '.']);
    });

    it('are recommended by the error of acquireWithin on leases', async () => {
      const { app } = await startWith(WITHIN);
      const locking = app.get(DataSource).transaction((tx) => app.get(LockService).acquireWithin(tx, 'product:tea'));
      await expect(locking).rejects.toThrow(/in a named module.* before the default module.*@InjectLockService/);
    });

    it('do not exclude each other', async () => {
      const { app, checkout } = await startWith(WITHIN);
      await app.get(LockService).run('product:tea', () => checkout());
      expect(await stock()).toEqual([{ stock: 2 }]);
    });

    it("reject a checkout while the test backend of 'ledger' is down", async () => {
      const { AppModule, CheckoutService } = await load(WITHIN);
      const { app, ledger } = await bootForTest(AppModule);
      ledger.goDown();
      await expect(app.get(CheckoutService).checkout('tea')).rejects.toThrow(LockUnavailableError);
    });

    it.each([
      { order: 'first', module: APP_MODULE, expected: 'sold' },
      { order: 'last', module: withLedgerLast(APP_MODULE), expected: 'LockShutdownError' },
    ])("with 'ledger' $order, end a job's checkout at shutdown with: $expected", async ({ module, expected }) => {
      const { app, checkout } = await startWith({ ...WITHIN, module });
      const leases = app.get(LockService);
      const close = jest.spyOn(leases, 'close');
      const running = gate();
      const job = leases.run('job', async () => {
        running.open();
        await until('the shutdown of the leases', () => close.mock.calls.length > 0);
        await checkout();
      });
      const outcome = job.then(
        () => 'sold',
        (error: Error) => error.constructor.name,
      );

      await running.passed;
      await app.close();

      expect(await outcome).toBe(expected);
    });
  });
});

expectAllToHaveRun('typeorm');
