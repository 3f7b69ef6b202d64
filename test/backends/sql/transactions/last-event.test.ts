// With the option `transactions`, the last statement of a critical section starts an unawaited call for the same key.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { statementsIn } from '../../../../lib/backends/sql/within/application-transaction';
import { boot, log } from '../../../nest/support';
import { installOrms } from '../../../support/orms/install';
import { ORMS } from '../../../support/orms/orms';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';
import { ownContext } from './own-context';

const database = DATABASES[0]!;
const at = useDatabase(database);

beforeAll(installOrms);

type Start = 'emit' | 'emit to an async listener' | 'call';

async function start(client: 'TypeORM' | 'pg') {
  const orm = await ORMS[database.name]![client]!(at().server.url);
  closeLater(() => orm.close());

  const { transactions, begin } = ownContext((callback) => orm.transaction(callback));
  const query = (sql: string) => statementsIn(transactions.tx)(sql);
  const transactionIds: unknown[] = [];

  async function add(): Promise<void> {
    const [row] = await query('SELECT number, txid_current() AS id FROM counters');
    await query(`UPDATE counters SET number = ${Number(row!['number']) + 1}`);
    transactionIds.push(row!['id']);
  }

  @Injectable()
  class Orders {
    constructor(private readonly events: EventEmitter2) {}

    @DistributedLock('order')
    async pay(how: Start) {
      await add();
      if (how === 'call') this.mark().catch((error: unknown) => log.errors.push(String(error)));
      else this.events.emit(how);
    }

    @DistributedLock('order')
    async mark() {
      await add();
    }

    @OnEvent('emit')
    @DistributedLock('order')
    async onPaid() {
      await add();
    }

    @OnEvent('emit to an async listener', { async: true })
    @DistributedLock('order')
    async onPaidLater() {
      await add();
    }
  }

  const backend = database.backend({ url: at().server.url, strategy: 'transaction', commandTimeout: '20s' });
  const locks = LockModule.forRoot({ backend, transactions, waitTimeout: '1m' });
  const app = await boot({ imports: [EventEmitterModule.forRoot(), locks], providers: [Orders] });
  closeLater(() => app.close());
  await at().query("INSERT INTO counters VALUES ('n', 0)");

  async function bothAdded(): Promise<void> {
    await until('both additions, or an error', () => transactionIds.length === 2 || log.errors.length > 0);
    expect(log.errors).toEqual([]);
  }

  function ranOrWaits(): Promise<unknown> {
    return until('the second addition, or its wait for the lock', async () => {
      const waiting = await at().ids(database.waiting);
      return waiting.length > 0 || transactionIds.length === 2;
    });
  }

  async function committed(): Promise<number> {
    await app.close(); // waits for the second call's commit
    const [row] = await at().query('SELECT number FROM counters');
    return Number(row!['number']);
  }

  return { app, orders: app.get(Orders), transactions, begin, transactionIds, ranOrWaits, bothAdded, committed };
}

it.each<['TypeORM' | 'pg', Start]>([
  ['TypeORM', 'emit'],
  ['TypeORM', 'emit to an async listener'],
  ['TypeORM', 'call'],
  ['pg', 'emit'],
  ['pg', 'call'],
])('the second call runs in its own transaction with %s: %s', async (client, how) => {
  const { orders, transactionIds, bothAdded, committed } = await start(client);

  await orders.pay(how);
  await bothAdded();

  expect(new Set(transactionIds).size).toBe(2);
  expect(await committed()).toBe(2);
});

it.each<Start>(['emit', 'call'])("it does not join the caller's transaction on a pooled client: %s", async (how) => {
  const { orders, transactions, transactionIds, ranOrWaits, bothAdded, committed } = await start('pg');

  await transactions.withTransaction(async () => {
    await orders.pay(how);
    await ranOrWaits();
  });
  await bothAdded();

  expect(new Set(transactionIds).size).toBe(2);
  expect(await committed()).toBe(2);
});

it('a later listener is rolled back with a new transaction on the same pooled client', async () => {
  const { app, transactions, begin, committed } = await start('pg');
  const first = await app.get(LockService).run('order', () => {
    return { client: transactions.tx, continueLater: AsyncLocalStorage.snapshot() };
  });

  const request = first.continueLater(begin, async () => {
    expect(transactions.tx).toBe(first.client);
    await app.get(EventEmitter2).emitAsync('emit');
    throw new RangeError('invalid');
  });

  await expect(request).rejects.toThrow('invalid');
  expect(log.errors).toEqual([]);
  expect(await committed()).toBe(0);
});

it("a listener is rolled back with the caller's longer transaction of an ORM", async () => {
  const { orders, transactions, ranOrWaits, bothAdded, committed } = await start('TypeORM');

  const request = transactions.withTransaction(async () => {
    await orders.pay('emit to an async listener');
    await ranOrWaits();
    throw new RangeError('invalid');
  });

  await expect(request).rejects.toThrow('invalid');
  await bothAdded();
  expect(await committed()).toBe(0);
});
