import type { CanActivate, DynamicModule, ExecutionContext } from '@nestjs/common';
import { getLockServiceToken, type LockService, LockTimeoutError } from 'nestlock';
import { boot, contended, serve, withBackend } from '../nest/support';
import { Account, balanceOf, openAccounts, openConnections } from './accounts';
import { load, locked, postgres, printed, provided, service, toClose } from './examples';
import { loadLedgerModules } from './ledger-modules';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

describe('the webhook', () => {
  interface WebhookOptions {
    readonly locks?: DynamicModule;
    readonly guard?: CanActivate;
    readonly replace?: Record<string, string>;
  }

  /** Starts an instance. Returns a function that delivers one event to it, and resolves with the response. */
  async function startWebhook(ship: () => unknown, { locks = locked(), guard, replace }: WebhookOptions = {}) {
    const { PaymentWebhook } = await load(example('once', 'PaymentWebhook'), replace);
    PaymentWebhook.prototype.ship = ship;
    const { url } = await serve(
      { imports: [locks], controllers: [PaymentWebhook] },
      { prepare: (app) => guard && app.useGlobalGuards(guard) },
    );

    return async (signature = 'valid') => {
      const body = JSON.stringify({ id: 'evt_1', orderId: '7' });
      const headers = { 'Content-Type': 'application/json', signature };
      const response = await fetch(`${url}/webhooks/payment`, { method: 'POST', headers, body });
      return { status: response.status, text: await response.text() };
    };
  }

  const OK = { status: 200, text: '' };

  it('ships once if an event arrives three times, on two instances', async () => {
    const isWaiting = contended('nestlock:ship-on-payment:evt_1');
    const ship = jest.fn(() => isWaiting);
    const deliverToFirst = await startWebhook(ship);
    const deliverToSecond = await startWebhook(ship);

    expect(await Promise.all([deliverToFirst(), deliverToSecond()])).toEqual([OK, OK]);
    expect(await deliverToFirst()).toEqual(OK);
    expect(ship).toHaveBeenCalledTimes(1);
  });

  it('runs again after it has thrown', async () => {
    const ship = jest.fn().mockRejectedValueOnce(new Error('The carrier is down'));
    const deliverToFirst = await startWebhook(ship);
    const deliverToSecond = await startWebhook(ship);

    expect(await deliverToFirst()).toMatchObject({ status: 500 });
    expect(await deliverToSecond()).toEqual(OK);
    expect(await deliverToFirst()).toEqual(OK);
    expect(ship).toHaveBeenCalledTimes(2);
  });

  it('responds with 423 during a slow delivery, and with 503 in an outage', async () => {
    const ship = jest.fn();
    const { backend, locks } = withBackend({ waitTimeout: 0 });
    const deliver = await startWebhook(ship, { locks });

    const release = await backend.holdElsewhere('ship-on-payment:evt_1');
    expect(await deliver()).toMatchObject({ status: 423 });
    await release();

    backend.goDown();
    expect(await deliver()).toMatchObject({ status: 503 });
    expect(ship).not.toHaveBeenCalled();
  });

  it('records nothing for a request that a guard rejects', async () => {
    const ship = jest.fn();
    const canActivate = (context: ExecutionContext) =>
      context.switchToHttp().getRequest().headers.signature === 'valid';
    const deliver = await startWebhook(ship, { guard: { canActivate } });

    expect(await deliver('invalid')).toMatchObject({ status: 403 });
    expect(await deliver()).toEqual(OK);
    expect(ship).toHaveBeenCalledTimes(1);
  });

  it('a second handler of the same event runs only if its key names another operation', async () => {
    const handled: string[] = [];
    const receive = async (name: string, replace: Record<string, string> = {}) => {
      const deliver = await startWebhook(() => handled.push(name), { replace });
      await deliver();
    };

    await receive('shipping');
    await receive('billing with the same key');
    await receive('billing', { 'ship-on-payment': 'bill-on-payment' });

    expect(handled).toEqual(['shipping', 'billing']);
  });
});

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
    const AppModule = await loadLedgerModules('postgres', postgres.url);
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
