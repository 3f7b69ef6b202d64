// Runs the examples of the guides that a new user reads first.
import { Injectable } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestlock';
import { boot, serve } from '../nest/support';
import { nonEmpty } from '../support/non-empty';
import { keysOf, load, locked, printed, provided, redis, serveText, service } from './examples';
import { readPage, example } from './pages';
import { expectAllToHaveRun, runSync } from './run';

describe('set-up.md', () => {
  it.each(["prefix: 'shop:'", 'useFactory', "instance: 'exports'"])('boots with %s', async (text) => {
    process.env['REDIS_URL'] = redis.url;
    const { AppModule, ExportService } = await load(example('set-up', text));
    const app = await boot({ imports: [AppModule], providers: ExportService ? [ExportService] : [] });
    expect(await app.get(LockService).run('k', (lock) => lock.held)).toBe(true);
    if (text.startsWith('instance')) {
      expect(await keysOf(() => app.get<any>(ExportService).write('7'))).toEqual(['export:7']);
    }
  });

  it('a method has its own ttl', async () => {
    @Injectable()
    class ImportService {
      @DistributedLock('catalogue', { ttl: '10s', maxHold: '5m' })
      async importCatalogue() {
        const { holders } = await service().inspect('catalogue');
        return holders[0]!.remainingTime;
      }
    }
    const imports = await provided(ImportService);

    expect(await imports.importCatalogue()).toBeLessThanOrEqual(10_000);
  });

  it('the banner of a bundle is text', async () => {
    // test/package/with-drivers.test.ts builds real bundles with this banner.
    await load(example('set-up', 'const banner'));
  });
});

describe('decorator.md', () => {
  it('a route locks its order, and responds with 423 while the order is busy', async () => {
    const { OrdersController } = await load(example('decorator', 'OrdersController'));
    const { url } = await serve({ imports: [locked({ waitTimeout: 0 })], controllers: [OrdersController] });
    const ship = (id: string) => fetch(`${url}/orders/${id}/shipment`, { method: 'POST' });
    await service().acquire('order:8', { onShutdown: 'release' });

    expect(await (await ship('7')).json()).toEqual({ shipped: 7 });
    expect((await ship('8')).status).toBe(423);
  });

  it('each option has the effect that its comment describes', async () => {
    const { OrderService } = await load(example('decorator', 'OrderService'), {
      'async ship(id: string) {}': 'async ship(id: string) { return id; }',
      'async reindex() {}': 'async reindex() { return true; }',
    });
    const orders = await provided(OrderService, { waitTimeout: 0 });
    const other = service();

    expect(await keysOf(() => orders.cancel('7'))).toEqual(['order:7']);
    expect([await orders.ship('7'), await orders.ship('7')]).toEqual(['7', undefined]);
    expect(await orders.reindex()).toBe(true);
    expect(await other.run('search-index', () => orders.reindex())).toBeUndefined();
  });

  it("a reentrant method joins its caller's lock, and acquires the lock when it is called on its own", async () => {
    const { CartService } = await load(example('decorator', 'CartService'));
    const carts = await provided(CartService);

    expect(await keysOf(() => carts.addItem('7'))).toEqual(['cart:7']);
    expect(await keysOf(() => carts.recalculate('8'))).toEqual(['cart:8']);
  });
});

it('keys.md: a rollout locks its devices', async () => {
  const { FirmwareService } = await load(example('keys', 'FirmwareService'));
  const firmware = await provided(FirmwareService);
  expect(await keysOf(() => firmware.install({ id: '7', deviceIds: ['a', 'b'] }))).toEqual(['device:a', 'device:b']);
});

it('keys.md: a rollout without devices is rejected', async () => {
  const { FirmwareService } = await load(example('keys', 'FirmwareService'));
  const firmware = await provided(FirmwareService);

  await expect(firmware.install({ id: '7', deviceIds: [] })).rejects.toThrow(
    'If there is nothing to lock, skip the call.',
  );
});

it('keys.md: the error for a computed key with null names the remedy', async () => {
  await expect(service().run('folder:null', () => undefined)).rejects.toThrow("`folder:${parentId ?? 'root'}`");
});

describe('service.md', () => {
  const work = async () => 'done';

  it.each(['tryRun', 'lock.release()', "mode: 'shared'"])('%s', async (text) => {
    const locks = service();
    await load(example('service', text), {}, { context: { locks, work } });
    expect(printed).toEqual(text === 'tryRun' ? ['done'] : []);
    for await (const { key } of locks.list()) throw new Error(`${key} is still held`);
  });

  it('the service can be injected', async () => {
    const { CalendarService } = await load(example('service', 'CalendarService'));
    const calendars = await provided(CalendarService);

    expect(await keysOf(() => calendars.sync('ada'))).toEqual(['token:ada']);
  });

  it('a loop runs while its lock is held', async () => {
    const replace = { 'https://catalogue.example': await serveText('a page') };
    await load(example('service', 'assertHeld'), replace, { context: { locks: service() } });

    expect(printed).toEqual(['a page', 'a page', 'a page']);
  });

  it('who holds a lock, and how to end it', async () => {
    const lock = await service().acquire('report:7', { label: 'somebody' });
    const locks = service();
    await load(example('service', 'locks.inspect'), {}, { context: { locks } });
    expect(printed).toEqual([
      expect.stringMatching(/^somebody \(exclusive\) for another \d+ ms$/),
      '0 waiting',
      'report:7 somebody',
    ]);
    await locks.run('report:7', () => undefined, { waitTimeout: 0 });
    await lock.release();
  });
});

describe('testing.md', () => {
  const blocks = readPage('docs/guide/testing.md').blocks.filter(({ lang }) => lang === 'ts');
  const { TicketService } = runSync(example('testing', 'class TicketService'));
  // Each code block of the guide is itself a test file, so running the block declares its tests.
  for (const block of nonEmpty(blocks, 'a ts block'))
    describe(`line ${block.line}`, () => void runSync(block, { context: { TicketService } }));
});

expectAllToHaveRun('set-up', 'decorator', 'keys', 'service', 'testing');
