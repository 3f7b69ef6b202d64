import { CqrsModule, EventBus } from '@nestjs/cqrs';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { TransactionHost } from '@nestjs-cls/transactional';
import { DataSource } from 'typeorm';
import { boot, log } from '../nest/support';
import { clsModule } from './cls-module';
import { keysOf, load, locked, postgres, toClose } from './examples';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

let dataSource: DataSource;

beforeEach(async () => {
  dataSource = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  await dataSource.query(`
    DROP TABLE IF EXISTS orders, customers;
    CREATE TABLE orders (customer_id text, amount int);
    CREATE TABLE customers AS SELECT 'ann' AS id, 0 AS order_count`);
  toClose.push(() => dataSource.destroy());
});

async function startShop(replace: Record<string, string> = {}) {
  const { OrderService } = await load(example('domain-events', 'class OrderService'), replace);
  const imports = [clsModule(dataSource), EventEmitterModule.forRoot(), locked({ waitTimeout: '1m' })];
  const app = await boot({ imports, providers: [OrderService] });
  return { app, orders: app.get<any>(OrderService) };
}

it('the listener counts every order of the customer', async () => {
  const { app, orders } = await startShop();

  await Promise.all([1, 2, 3, 4, 5, 6].map((amount) => orders.place('ann', amount)));
  await app.close(); // waits for the listeners

  expect(await dataSource.query('SELECT order_count FROM customers')).toEqual([{ order_count: 6 }]);
  expect(log.errors).toEqual([]);
});

it('the order fails if it awaits emitAsync()', async () => {
  const { orders } = await startShop({ 'this.events.emit(': 'await this.events.emitAsync(' });

  await expect(orders.place('ann', 5)).rejects.toMatchObject({ code: 'LOCK_CONFIG' });
  expect(await dataSource.query('SELECT FROM orders')).toEqual([]);
});

it('the event handler and the command of the saga take their locks after the commit', async () => {
  const { OrderPlaced, ...classes } = await load(example('domain-events', 'class OrderSagas'));
  const providers = [classes['BestsellerProjection'], classes['OrderSagas'], classes['ReindexProductHandler']];
  const app = await boot({ imports: [clsModule(dataSource), CqrsModule.forRoot(), locked()], providers });

  let keysInTransaction: string[] = [];
  const keys = await keysOf(async () => {
    await app.get(TransactionHost).withTransaction(async () => {
      keysInTransaction = await keysOf(async () => {
        app.get(EventBus).publish(new OrderPlaced('pen'));
        await dataSource.query('SELECT pg_sleep(0.2)');
      });
    });
    await app.close();
  });

  expect(keysInTransaction).toEqual([]);
  expect(keys.toSorted()).toEqual(['bestsellers', 'search-index:pen']);
});

expectAllToHaveRun('domain-events');
