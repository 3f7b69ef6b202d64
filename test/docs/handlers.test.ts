import { LockService } from 'nestlock';
import { DataSource } from 'typeorm';
import { serve } from '../nest/support';
import { keysOf, load, locked, postgres, printed, service, toClose } from './examples';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

it('two instances lose no update behind the transaction interceptor', async () => {
  const source = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  toClose.push(() => source.destroy());
  await source.query('CREATE TABLE stock AS SELECT 20 AS items');
  const reserve = `async reserve(@Param('id') id: string, @Req() { tx }: any) {
    const [{ items }] = await tx.query('SELECT items FROM stock');
    await tx.query('UPDATE stock SET items = $1', [items - 1]);
  }`;
  const replace = { "async reserve(@Param('id', ParseIntPipe) id: number) {}": reserve, 'Post, Use': 'Post, Req, Use' };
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
  expect(await (await post('7a')).json()).toEqual({ seat: '7A', keys: ['seat:7A'] });
  await service().acquire('seat:8', { onShutdown: 'release' });
  expect((await post('8')).status).toBe(423);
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

it("with scope: 'request', the pipe rejects another spelling of the id", async () => {
  const { ProductsController } = await load(example('handlers', 'ProductPipe'));
  const { url } = await serve({ imports: [locked()], controllers: [ProductsController] });
  const sell = (id: string) => fetch(`${url}/products/${id}/sales`, { method: 'POST' });

  expect((await sell('7')).status).toBe(201);
  expect((await sell('07')).status).toBe(404);
});

it('without the global interceptor, LockInterceptor provides the request for a key', async () => {
  const { AppModule } = await load(example('handlers', 'CartsController'));
  const authenticate = (request: { user?: object }, _: unknown, next: () => void) => {
    request.user = { id: 7 };
    next();
  };
  const { url } = await serve(AppModule, { prepare: (app) => app.use(authenticate) });

  expect(await keysOf(() => fetch(`${url}/cart/items`, { method: 'POST' }))).toEqual(['cart:7']);
});

expectAllToHaveRun('handlers');
