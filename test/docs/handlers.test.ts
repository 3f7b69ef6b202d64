import type { CallHandler, NestInterceptor, Type } from '@nestjs/common';
import { LockService } from 'nestlock';
import { catchError, lastValueFrom, of } from 'rxjs';
import { DataSource } from 'typeorm';
import { gate, serve } from '../nest/support';
import { until } from '../support/servers/until';
import { example, keysOf, load, locked, postgres, printed, service, toClose } from './examples';
import { expectAllToHaveRun } from './run';

it('two instances lose no update behind the transaction interceptor', async () => {
  const source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  toClose.push(() => source.destroy());
  await source.query('CREATE TABLE stock AS SELECT 20 AS items');
  const reserve = `async reserve(@Param('id') id: string, @Req() { tx }: any) {
    const [{ items }] = await tx.query('SELECT items FROM stock');
    await tx.query('UPDATE stock SET items = $1', [items - 1]);
  }`;
  const replace = { "async reserve(@Param('id') id: string) {}": reserve, 'Post, Use': 'Post, Req, Use' };
  const { StockController } = await load(example('handlers', 'class StockController'), replace);
  const providers = [{ provide: DataSource, useValue: source }];
  const start = () => serve({ imports: [locked({ waitTimeout: '1m' })], controllers: [StockController], providers });
  const instances = [await start(), await start()];
  const buy = (_: unknown, i: number) => fetch(`${instances[i % 2]!.url}/stock/7/reservations`, { method: 'POST' });
  await Promise.all(Array.from({ length: 20 }, buy));
  expect(await source.query('SELECT items FROM stock')).toEqual([{ items: 0 }]);
});

it('a ts-rest handler runs under the lock of its seat', async () => {
  const reserve = async (seat: string) => ({ seat, keys: app.get(LockService).current()?.keys });
  const { SeatsController } = await load(example('handlers', 'TsRestHandler'), {}, { context: { reserve } });
  const { app, url } = await serve({ imports: [locked({ waitTimeout: 0 })], controllers: [SeatsController] });
  const post = (seat: string) => fetch(`${url}/seats/${seat}`, { method: 'POST' });
  expect(await (await post('7')).json()).toEqual({ seat: '7', keys: ['seat:7'] });
  await service().acquire('seat:8', { onShutdown: 'release' });
  expect((await post('8')).status).toBe(423);
});

describe('a timeout inside the transaction interceptor', () => {
  const hideErrors: NestInterceptor = {
    intercept: (_, next: CallHandler) => next.handle().pipe(catchError(() => of({ ok: false }))),
  };
  const awaitResult: NestInterceptor = {
    intercept: async (_, next: CallHandler) => of(await lastValueFrom(next.handle())),
  };

  /** Loads the controller of the guide. Its method adds 1 to the balance, and then waits for `beforeReturn`. */
  async function loadController(beforeReturn: () => Promise<void>): Promise<Type> {
    const deposit = `async deposit(@Param('id') id: string, @Req() { tx }: any) {
      await tx.query('UPDATE deposits SET balance = balance + 1');
      await this.beforeReturn();
    }`;
    const replace = {
      "async deposit(@Param('id') id: string) {}": deposit,
      'Post, RequestTimeout': 'Post, Req, RequestTimeout',
    };
    const modules = { './stock.controller.js': await load(example('handlers', 'class StockController')) };
    const { AccountsController } = await load(example('handlers', 'AccountsController'), replace, { modules });
    AccountsController.prototype.beforeReturn = beforeReturn;
    return AccountsController;
  }

  it.each([
    ['no global interceptor', [], 408],
    ['global interceptors that hide errors and await lastValueFrom', [hideErrors, awaitResult], 201],
  ])('rolls back before the lock is released, with %s', async (_, globals, status) => {
    const source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
    toClose.push(() => source.destroy());
    await source.query('DROP TABLE IF EXISTS deposits; CREATE TABLE deposits AS SELECT 0 AS balance');
    const slowMethod = gate();
    toClose.push(slowMethod.open);
    const { url } = await serve(
      {
        imports: [locked()],
        controllers: [await loadController(() => slowMethod.passed)],
        providers: [{ provide: DataSource, useValue: source }],
      },
      { prepare: (app) => app.useGlobalInterceptors(...globals) },
    );
    const other = service();

    const response = await fetch(`${url}/accounts/7/deposits`, { method: 'POST' });
    expect(response.status).toBe(status);

    // The method is still running, but its transaction has ended.
    const openTransactions = "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'";
    expect(await source.query(openTransactions)).toEqual([]);
    expect(await other.tryAcquire('account:7')).toBeNull();

    slowMethod.open();
    await until('the release', async () => (await other.inspect('account:7')).holders.length === 0);
    expect(await source.query('SELECT balance FROM deposits')).toEqual([{ balance: 0 }]);
  });
});

it("with scope: 'request', the pipe runs under the lock", async () => {
  const { ProductsController, ProductPipe } = await load(example('handlers', 'ProductPipe'));
  const { app, url } = await serve({ imports: [locked()], controllers: [ProductsController] });
  ProductPipe.prototype.transform = async () => {
    const { holders } = await app.get(LockService).inspect('product:7');
    console.log(`${holders.length} holder`);
  };

  await fetch(`${url}/products/7/sales`, { method: 'POST' });

  expect(printed).toEqual(['1 holder']);
});

it('without the global interceptor, LockInterceptor provides the request for a key', async () => {
  const { AppModule } = await load(example('handlers', 'CartsController'));
  const { url } = await serve(AppModule);

  expect(await keysOf(() => fetch(`${url}/carts/7/items`, { method: 'POST' }))).toEqual(['cart:7']);
});

expectAllToHaveRun('handlers');
