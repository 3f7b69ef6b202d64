// Tests the known limit of events that wait behind a transaction interceptor, and its two remedies.
import { Controller, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, EventPattern, Transport } from '@nestjs/microservices';
import { DistributedLock, type DistributedLockOptions, LockModule } from 'nestlock';
import { FakeClock, TestLockBackend } from 'nestlock/testing';
import { lastValueFrom, of } from 'rxjs';
import { DataSource } from 'typeorm';
import { closeLater, gate, log, moduleOf, settle, until } from '../nest/support';
import { freePort } from '../support/servers/ports';
import { type PostgresServer, startPostgres } from '../support/servers/postgres';

const POOL_SIZE = 2;

let postgres: PostgresServer;

beforeAll(async () => {
  postgres = await startPostgres();
});
afterAll(() => postgres?.stop());

/** Sends as many events as the pool has connections. The handler needs a second connection, besides its transaction. */
async function sendBacklog(options: DistributedLockOptions) {
  const source = await new DataSource({ type: 'postgres', url: postgres.url, poolSize: POOL_SIZE }).initialize();
  const clock = new FakeClock();
  const counts = { transactions: 0, started: 0, handled: 0 };
  const hasArrived = gate();
  const backlog = gate();
  const testEnd = gate();

  const transaction: NestInterceptor = {
    async intercept(_, next) {
      const result = await source.transaction(() => {
        counts.transactions++;
        return lastValueFrom(next.handle());
      });
      return of(result);
    },
  };

  @Controller()
  class Consumer {
    @EventPattern<string>('changed')
    @UseInterceptors(transaction)
    @DistributedLock('index', options)
    async onChanged() {
      counts.started++;
      await backlog.passed;
      await Promise.race([source.query('SELECT 1'), testEnd.passed]);
      counts.handled++;
    }

    @EventPattern<string>('last')
    onLast() {
      hasArrived.open();
    }
  }

  const locks = LockModule.forRoot({ backend: new TestLockBackend({ clock }) });
  const module = moduleOf({ imports: [locks], controllers: [Consumer] });
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const app = await NestFactory.createMicroservice(module, { ...tcp, logger: log });
  await app.listen();
  const client = ClientProxyFactory.create(tcp);

  closeLater({
    async close() {
      testEnd.open();
      await client.close();
      await app.close();
      await source.destroy();
    },
  });

  for (let i = 0; i < POOL_SIZE; i++) await lastValueFrom(client.emit('changed', i), { defaultValue: undefined });
  client.emit('last', 0);
  await hasArrived.passed;

  const transactions = options.scope === 'request' ? 1 : POOL_SIZE;
  await until(() => counts.started === 1 && counts.transactions === transactions);
  await settle();
  backlog.open();
  return { clock, counts };
}

it('by default, waiting events keep the connections that the holder needs', async () => {
  const { clock, counts } = await sendBacklog({});

  await clock.advance(60_000);
  await settle();

  expect(log.warnings).toEqual([
    expect.stringContaining('continues to wait'),
    expect.stringContaining('by Consumer.onChanged, and has kept other callers out'),
  ]);
  expect(counts).toEqual({ transactions: POOL_SIZE, started: 1, handled: 0 });
});

it("with scope: 'request', every event is handled", async () => {
  const { counts } = await sendBacklog({ scope: 'request' });

  await until(() => counts.handled === POOL_SIZE);
});

it('with waitTimeout, the waiting event is dropped, and the holder finishes', async () => {
  const { clock, counts } = await sendBacklog({ waitTimeout: '10s' });

  await clock.advance(10_000);
  await until(() => counts.handled === 1);

  expect(counts.started).toBe(1);
});
