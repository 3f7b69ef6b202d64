import type { CallHandler, NestInterceptor } from '@nestjs/common';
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

interface Hooks {
  onTimeout?(): undefined;
  afterUpdate?(): Promise<void>;
}

describe('a timeout inside the transaction interceptor', () => {
  const hideErrors: NestInterceptor = {
    intercept: (_, next: CallHandler) => next.handle().pipe(catchError(() => of({ ok: false }))),
  };
  const awaitResult: NestInterceptor = {
    intercept: async (_, next: CallHandler) => of(await lastValueFrom(next.handle())),
  };

  const INSERT = "await request.tx.query('INSERT";
  let source: DataSource;

  beforeEach(async () => {
    source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
    toClose.push(() => source.destroy());
    await source.query(`
      DROP TABLE IF EXISTS account, deposit;
      CREATE TABLE account AS SELECT '7' AS id, 0 AS balance;
      CREATE TABLE deposit (account_id text)`);
  });

  /** Serves the controller of the guide, with hooks at its timeout and between its statements. Returns the route's URL. */
  async function serveAccounts(hooks: Hooks, globals: readonly NestInterceptor[] = []): Promise<string> {
    const replace = {
      'const fail = () => throwError': "const fail = () => require('hooks').onTimeout?.() ?? throwError",
      [INSERT]: `await require('hooks').afterUpdate?.(); ${INSERT}`,
    };
    const modules = { hooks, './stock.controller.js': await load(example('handlers', 'class StockController')) };
    const { AccountsController } = await load(example('handlers', 'AccountsController'), replace, { modules });
    const providers = [{ provide: DataSource, useValue: source }];
    const { url } = await serve(
      { imports: [locked()], controllers: [AccountsController], providers },
      { prepare: (app) => app.useGlobalInterceptors(...globals) },
    );
    return `${url}/accounts/7/deposits`;
  }

  /** Waits until the method has released its lock, and checks that neither of its statements was committed. */
  async function expectNothingCommitted(): Promise<void> {
    const other = service();
    await until('the release', async () => (await other.inspect('account:7')).holders.length === 0);

    expect(await source.query('SELECT balance FROM account')).toEqual([{ balance: 0 }]);
    expect(await source.query('SELECT * FROM deposit')).toEqual([]);
  }

  it.each([
    ['no global interceptor', [], 408],
    ['global interceptors that hide errors and await lastValueFrom', [hideErrors, awaitResult], 201],
  ])('rolls back before the lock is released, with %s', async (_, globals, status) => {
    const slowMethod = gate();
    toClose.push(slowMethod.open);
    const url = await serveAccounts({ afterUpdate: () => slowMethod.passed }, globals);

    const response = await fetch(url, { method: 'POST' });
    expect(response.status).toBe(status);

    // The method is still running, but its transaction has ended.
    const openTransactions = "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'";
    expect(await source.query(openTransactions)).toEqual([]);
    expect(await service().tryAcquire('account:7')).toBeNull();

    slowMethod.open();
    await expectNothingCommitted();
  });

  it('commits no statement that follows a slow one', async () => {
    const timedOut = gate();
    const url = await serveAccounts({ onTimeout: () => void timedOut.open() });

    // Blocks the method's UPDATE until the timeout has fired. The driver then queues ROLLBACK before the next statement.
    let response!: Promise<Response>;
    await source.transaction(async (blocker) => {
      await blocker.query('LOCK TABLE account');
      response = fetch(url, { method: 'POST' });
      await timedOut.passed;
    });

    expect((await response).status).toBe(408);
    await expectNothingCommitted();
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
