import { ServiceUnavailableException } from '@nestjs/common';
import { LockService, LockShutdownError } from 'nestlock';
import { type DataSource, EntityManager } from 'typeorm';
import { openDatabase } from '../../demo/shop/database/open-database';
import { createTables, dropTables } from '../../demo/shop/database/tables';
import { SalesReportJob } from '../../sample-app/src/reports/sales-report.job';
import { StockRepository } from '../../sample-app/src/storage/stock.repository';
import { anyMariaDb } from '../support/servers/mariadb';
import { anyPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { type Shop, type ShopOptions, openShop } from './shop';

const servers = { postgres: anyPostgres, mysql: anyMariaDb };

describe.each(['postgres', 'mysql'] as const)('the ticket shop with its data in %s', (backend) => {
  let server: { readonly url: string; stop(): Promise<void> };
  let database: DataSource;
  let shop: Shop;

  const start = async (strategy: string | undefined, options: ShopOptions = {}) => {
    const env = { LOCK_BACKEND: backend, LOCK_URL: server.url, LOCK_STRATEGY: strategy };
    shop = await openShop({ ...options, env });
  };
  const open = async (strategy: string | undefined, { seats = 10, ...options }: ShopOptions = {}) => {
    await createTables(database, { concert: { name: 'Concert', seats } });
    await start(strategy, options);
  };
  const post = (path: string, body: object, app = 0) => shop.send('POST', path, { app, body });
  const buy = (seats: number, app = 0) => post('/events/concert/tickets', { buyer: 'ada', seats }, app);
  const seatsLeft = async () => (await shop.send('GET', '/events/concert')).body.seats as number;
  const seatsSold = async () => (await shop.send('GET', '/events/concert/sales')).body.seatsSold as number;

  beforeAll(async () => {
    server = await servers[backend]();
    database = await openDatabase(backend, server.url);
    await dropTables(database);
  });
  afterEach(async () => {
    await shop.close();
    await dropTables(database);
  });
  afterAll(async () => {
    await database.destroy();
    await server.stop();
  });

  describe.each(['transaction', 'optimistic'])('and locks by the strategy %s', (strategy) => {
    it('never sells a seat twice, over two apps', async () => {
      await open(strategy, { apps: 2 });
      const answers = await Promise.all(Array.from({ length: 30 }, (_, i) => buy(1, i % 2)));
      expect(answers.filter(({ status }) => status === 201)).toHaveLength(10);
      expect(answers.filter(({ body }) => body.code === 'SOLD_OUT')).toHaveLength(20);
      expect({ left: await seatsLeft(), sold: await seatsSold() }).toEqual({ left: 0, sold: 10 });
    });

    it('undoes a sale that fails halfway', async () => {
      await open(strategy);
      jest.spyOn(EntityManager.prototype, 'insert').mockRejectedValueOnce(new ServiceUnavailableException());
      expect((await buy(3)).status).toBe(503);
      expect({ left: await seatsLeft(), sold: await seatsSold() }).toEqual({ left: 10, sold: 0 });
    });

    it('prints the invoice of a sale', async () => {
      await open(strategy);
      const { body: sale } = await buy(3);
      expect(await post(`/invoices/${sale.id}`, {})).toMatchObject({ status: 201, body: sale });
    });

    it('answers 404 for an unknown event', async () => {
      await open(strategy);
      expect((await post('/events/opera/tickets', { buyer: 'ada', seats: 1 })).status).toBe(404);
    });
  });

  it('sells seats twice without locks', async () => {
    await open('transaction', { locking: false });
    const stock = shop.apps[0]!.get(StockRepository);
    const event = await stock.event('concert');
    jest.spyOn(stock, 'event').mockResolvedValue(event); // simulates that all buyers read before the first write
    const answers = await Promise.all(Array.from({ length: 15 }, () => buy(1)));
    expect(answers.filter(({ status }) => status === 201)).toHaveLength(15);
    expect(await seatsSold()).toBe(15);
  });

  it('runs a sale again after a conflict, with the strategy optimistic', async () => {
    await open('optimistic', { apps: 2 });
    const stock = shop.apps[0]!.get(StockRepository);
    const read = stock.event.bind(stock);
    const seen: number[] = [];
    jest.spyOn(stock, 'event').mockImplementation(async (id) => {
      const event = await read(id);
      seen.push(event.seats);
      if (seen.length === 1) expect((await buy(6, 1)).status).toBe(201);
      return event;
    });
    expect(await buy(6)).toMatchObject({ status: 409, body: { code: 'SOLD_OUT' } });
    expect(seen).toEqual([10, 4]);
    expect(await seatsSold()).toBe(6);
  });

  it('leaves seats to the inventory with the strategy lease', async () => {
    await open('lease', { seats: 7 });
    expect(await seatsLeft()).toBe(10);
  });

  it('creates its tables once, even if several apps start at the same time', async () => {
    await start('transaction', { apps: 4 });
    expect((await shop.send('GET', '/events')).body.map(({ id }: { id: string }) => id)).toEqual([
      'concert',
      'reading',
    ]);
  });

  it('closes the database only after the sections that need it', async () => {
    await open('transaction');
    const [app] = shop.apps;
    const stock = app!.get(StockRepository);
    const sales = stock.sales.bind(stock);
    const locks = app!.get(LockService);
    let goOn!: () => void;
    const refused = new Promise<void>((resolve) => (goOn = resolve));
    const reading = jest.spyOn(stock, 'sales').mockImplementation(() => refused.then(sales));
    const report = app!.get(SalesReportJob).run();
    await until('the report is being written', () => reading.mock.calls.length > 0);
    const closing = shop.close();
    await until('the locks refuse others', () =>
      locks.run('other', () => false).catch((error) => error instanceof LockShutdownError),
    );
    goOn();
    await Promise.all([report, closing]);
  });

  it('redeems a voucher ten times behind a transaction interceptor, over two apps', async () => {
    await open(undefined, { apps: 2 });
    const answers = await Promise.all(
      Array.from({ length: 30 }, (_, i) => post('/vouchers/spring/redemptions', {}, i % 2)),
    );
    const counts = answers.flatMap(({ status, body }) => (status === 201 ? (body.redemptions as number) : []));
    expect(counts.sort((a, b) => a - b)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    expect(answers.filter(({ status }) => status === 409)).toHaveLength(20);
    expect((await post('/vouchers/SPRING/redemptions', {})).status).toBe(400);
  });

  describe('accounts', () => {
    const deposit = (amount: unknown, app = 0) => post('/accounts/ada/deposits', { amount }, app);
    const withdraw = (amount: unknown, app = 0) => post('/accounts/ada/withdrawals', { amount }, app);
    const balance = async () => (await shop.send('GET', '/accounts/ada')).body.balance as number;

    it.each([undefined, 'transaction', 'optimistic'])(
      'are never overdrawn, over two apps; strategy of the seats: %s',
      async (strategy) => {
        await open(strategy, { apps: 2 });
        const deposits = await Promise.all(Array.from({ length: 10 }, (_, i) => deposit(10, i % 2)));
        expect(deposits.map(({ status }) => status)).toEqual(Array(10).fill(201));
        expect(await balance()).toBe(100);
        const answers = await Promise.all(Array.from({ length: 30 }, (_, i) => withdraw(10, i % 2)));
        expect(answers.filter(({ status }) => status === 201)).toHaveLength(10);
        expect(answers.flatMap(({ status, body }) => (status === 201 ? [] : body))).toEqual(
          Array(20).fill({ statusCode: 409, code: 'OVERDRAWN', message: 'Not enough money: 0 left.' }),
        );
        expect(await balance()).toBe(0);
      },
    );

    it('refuse invalid amounts and unknown accounts', async () => {
      await open(undefined);
      for (const amount of [0, 0.5, '1', undefined]) expect((await withdraw(amount)).status).toBe(400);
      expect((await post('/accounts/ADA/deposits', { amount: 1 })).status).toBe(400); // the row of "ada" in MySQL
      expect((await shop.send('GET', '/accounts/%20')).status).toBe(400);
      expect((await shop.send('GET', '/accounts/ada')).status).toBe(404);
      expect((await withdraw(1)).status).toBe(404);
    });
  });
});
