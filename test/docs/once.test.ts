import { getLockServiceToken, type LockService, LockTimeoutError } from 'nestlock';
import { boot } from '../nest/support';
import { Account, balanceOf, openAccounts, openConnections } from './accounts';
import { load, postgres, printed, provided, service, toClose } from './examples';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

it('with a key for each operation, an order is shipped once and billed once', async () => {
  const { FulfilmentService } = await load(example('once', 'FulfilmentService'), {
    'async ship(id: string) {}': "async ship(id: string) { console.log('shipped'); }",
    'async bill(id: string) {}': "async bill(id: string) { console.log('billed'); }",
  });
  const instances = [await provided(FulfilmentService), await provided(FulfilmentService)];

  for (const fulfilment of instances) {
    await fulfilment.ship('7');
    await fulfilment.bill('7');
  }

  expect(printed).toEqual(['shipped', 'billed']);
});

it("a shipment needs the order's lock, and succeeds only once", async () => {
  const { ShipmentService } = await load(example('once', 'ShipmentService'), {
    'async ship(id: string) {}': "async ship(id: string) { console.log('shipped'); }",
  });
  const shipments = await provided(ShipmentService, { waitTimeout: 0 });

  await service().run('order:7', () => expect(shipments.ship('7')).rejects.toThrow(LockTimeoutError));
  await shipments.ship('7');
  await shipments.ship('7');

  expect(printed).toEqual(['shipped']);
});

it('the service runs the work once on two instances', async () => {
  const work = jest.fn();

  await load(example('once', 'locks.once'), {}, { context: { locks: service(), work } });
  await load(example('once', 'locks.once'), {}, { context: { locks: service(), work } });

  expect(work).toHaveBeenCalledTimes(1);
});

describe('exactly once in a SQL transaction', () => {
  async function startBank() {
    const dataSource = await openAccounts('postgres', postgres.url);
    toClose.push(() => dataSource.destroy());
    const { AppModule } = await load(example('transactions', 'class AppModule'));
    const app = await boot(AppModule);
    const locks = app.get<LockService>(getLockServiceToken('ledger'));

    const debit = (paymentId: string, amount: number, replace?: Record<string, string>) => {
      const context = { locks, dataSource, Account, id: '7', paymentId, amount };
      return load(example('once', '{ done }'), replace, { context });
    };
    return { dataSource, debit };
  }

  it('debits one of eight concurrent calls for a payment', async () => {
    const { dataSource, debit } = await startBank();
    await openConnections(dataSource, 8);

    await Promise.all(Array.from({ length: 8 }, () => debit('repeated', 1)));

    expect(await balanceOf(dataSource)).toBe(99);
  });

  it.each([
    { refusal: 'throw new Error()', balance: 99 },
    { refusal: 'return', balance: 100 },
  ])('after a refusal with `$refusal`, a retry leaves a balance of $balance', async ({ refusal, balance }) => {
    const { dataSource, debit } = await startBank();

    await Promise.allSettled([debit(refusal, 1, { 'if (!done)': `${refusal}; if (!done)` })]);
    await debit(refusal, 1);

    expect(await balanceOf(dataSource)).toBe(balance);
  });

  it('debits two different payments from one account', async () => {
    const { dataSource, debit } = await startBank();

    await debit('first', 1);
    await debit('second', 2);

    expect(await balanceOf(dataSource)).toBe(97);
  });
});

expectAllToHaveRun('once');
