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

it("a refund needs the order's lock, and succeeds only once", async () => {
  const { RefundService } = await load(example('once', 'RefundService'), {
    'async refund(id: string) {}': "async refund(id: string) { console.log('refunded'); }",
  });
  const refunds = await provided(RefundService, { waitTimeout: 0 });

  await service().run('order:7', () => expect(refunds.refund('7')).rejects.toThrow(LockTimeoutError));
  await refunds.refund('7');
  await refunds.refund('7');

  expect(printed).toEqual(['refunded']);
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

    const debit = (paymentId: string, amount: number) => {
      const context = { locks, dataSource, Account, id: '7', paymentId, amount };
      return load(example('once', '{ done }'), {}, { context });
    };
    return { dataSource, debit };
  }

  it('debits one of eight concurrent calls for a payment', async () => {
    const { dataSource, debit } = await startBank();
    await openConnections(dataSource, 8);

    await Promise.all(Array.from({ length: 8 }, () => debit('repeated', 1)));

    expect(await balanceOf(dataSource)).toBe(99);
  });

  it('debits two different payments from one account', async () => {
    const { dataSource, debit } = await startBank();

    await debit('first', 1);
    await debit('second', 2);

    expect(await balanceOf(dataSource)).toBe(97);
  });
});

expectAllToHaveRun('once');
