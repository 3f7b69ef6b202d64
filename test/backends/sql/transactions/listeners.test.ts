// Follows the manual's rules for listeners that join a lock.
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { DistributedLock, LockModule } from 'nestlock';
import { boot } from '../../../nest/support';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';
import { startApplication } from './application';

const database = DATABASES[0]!;
const at = useDatabase(database);

async function start() {
  const { transactions, query } = await startApplication(at(), database, 5);
  let additions = 0;

  async function add(): Promise<void> {
    const [row] = await query('SELECT number FROM counters');
    await sleep(20);
    await query(`UPDATE counters SET number = ${Number(row!['number']) + 1}`);
    additions++;
  }

  @Injectable()
  class Orders {
    constructor(private readonly events: EventEmitter2) {}

    @DistributedLock('order')
    async pay(send: (events: EventEmitter2) => unknown) {
      await send(this.events);
      await add();
    }

    @OnEvent('awaited')
    @DistributedLock('order', { reentrant: true })
    async mark() {
      await add();
    }

    @OnEvent('unawaited')
    @DistributedLock('order')
    async markLater() {
      await this.mark();
    }

    @OnEvent('other key')
    @DistributedLock('stock', { reentrant: true })
    async reserve() {
      await this.mark();
    }

    @OnEvent('promisified', { async: true, promisify: true })
    @DistributedLock('order', { reentrant: true })
    async onPromisified() {
      await add();
    }

    @OnEvent('async', { async: true })
    @DistributedLock('order')
    async onAsync() {
      await add();
    }
  }

  const backend = database.backend({ url: at().server.url, strategy: 'transaction', commandTimeout: '20s' });
  const locks = LockModule.forRoot({ backend, transactions, waitTimeout: '1m' });
  const app = await boot({ imports: [EventEmitterModule.forRoot(), locks], providers: [Orders] });
  closeLater(() => app.close());
  await at().query("INSERT INTO counters VALUES ('n', 0)");

  /** Returns the committed counter, once the holder and its listener have each added 1. */
  async function counted(): Promise<number> {
    await until('both additions', () => additions === 2);
    await app.close(); // waits for the listener's commit
    const [row] = await at().query('SELECT number FROM counters');
    return Number(row!['number']);
  }

  return { orders: app.get(Orders), counted };
}

it.each<[string, (events: EventEmitter2) => unknown]>([
  ['an awaited listener joins', (events) => events.emitAsync('awaited')],
  ['a listener of emit() waits, and calls the reentrant method', (events) => events.emit('unawaited')],
  ['a listener for another key is reentrant too', (events) => events.emitAsync('other key')],
  ['an async listener has "promisify", and joins', (events) => events.emitAsync('promisified')],
  ['an async listener is not reentrant', (events) => events.emitAsync('async')],
])('no update is lost if %s', async (_, send) => {
  const { orders, counted } = await start();

  await orders.pay(send);

  expect(await counted()).toBe(2);
});
