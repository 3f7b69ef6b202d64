// Runs the recipe of docs/guide/messages.md on a real broker, with locks in a real Redis.
import { Controller, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, EventPattern, Payload, RmqContext, Transport } from '@nestjs/microservices';
import { type Channel, type ChannelModel, connect } from 'amqplib';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { randomUUID } from 'node:crypto';
import { blockToRun } from '../../docs/pages';
import { run } from '../../docs/run';
import { closeLater, contended, gate, log, moduleOf } from '../support';
import { startProxy } from '../../support/servers/proxy';
import { startRabbitMq } from '../../support/servers/rabbitmq';
import { type RedisServer, startRedis } from '../../support/servers/redis';
import type { Server } from '../../support/servers/server';
import { until } from '../../support/servers/until';

const PREFETCH = 3;

let broker: Server;
let redis: RedisServer;
let connection: ChannelModel;
let channel: Channel;
let queue: string;
let shipped: string[];

const url = (): string => `amqp://${broker.host}:${broker.port}`;

beforeAll(async () => {
  [broker, redis] = await Promise.all([startRabbitMq(), startRedis()]);
  connection = await connect(url());
  channel = await connection.createChannel();
});
beforeEach(async () => {
  shipped = [];
  ({ queue } = await channel.assertQueue(randomUUID()));
});
afterAll(async () => {
  await connection?.close();
  await Promise.all([broker?.stop(), redis?.stop()]);
});

function publish(...ids: string[]): void {
  for (const id of ids)
    channel.sendToQueue(queue, Buffer.from(JSON.stringify({ pattern: 'order.paid', data: { id } })));
}

async function consume(parts: ModuleMetadata, store = redis.url) {
  const locks = LockModule.forRoot({ backend: redisBackend(store), prefix: `${queue}:`, waitTimeout: 200 });
  const app = await NestFactory.createMicroservice(moduleOf({ imports: [locks], ...parts }), {
    transport: Transport.RMQ,
    options: { urls: [url()], queue, noAck: false, prefetchCount: PREFETCH },
    logger: log,
  });
  await closeLater(app).listen();
  return app;
}

async function recipe(
  work: (id: string) => unknown = () => undefined,
  name = 'ShippingService',
): Promise<ModuleMetadata> {
  const block = blockToRun('docs/guide/messages.md', 'rabbitmq');
  const replace = { 'sleep(1_000)': 'sleep(50)', ShippingService: name };
  const { [name]: ShippingService, OrdersConsumer } = await run(block, { replace });
  ShippingService.prototype.send = async (id: string) => {
    await work(id);
    shipped.push(id);
  };
  return { providers: [ShippingService], controllers: [OrdersConsumer] };
}

const skipped = (service = 'ShippingService'): number =>
  log.messages.filter((text) => text.includes(`${service}.ship was skipped`)).length;

const requeued = (cause: RegExp): number =>
  log.warnings.filter((text) => /requeued/.test(text) && cause.test(text)).length;

/** Checks that the consumer still works and has settled all earlier messages. Unsettled messages are requeued when it closes. */
async function expectAllSettled(app: { close(): Promise<void> }): Promise<void> {
  const last = Array.from({ length: 2 * PREFETCH }, (_, i) => `last-${i}`);
  publish(...last);
  await until('the last orders', () => last.every((id) => shipped.includes(id)));
  await app.close();
  await until('no consumer', async () => (await channel.checkQueue(queue)).consumerCount === 0);
  const left: string[] = [];
  for (let message; (message = await channel.get(queue, { noAck: true }));) left.push(message.content.toString());
  expect(left.filter((text) => !text.includes('last-'))).toEqual([]);
  shipped = shipped.filter((id) => !last.includes(id));
}

it('messages for a busy lock are requeued, and duplicates are acknowledged without running', async () => {
  const app = await consume(await recipe());
  const holder = await app.get(LockService).acquire('ship:7');
  publish(...Array<string>(2 * PREFETCH).fill('7'));
  await until('more rejections than the prefetch count', () => requeued(/LockTimeoutError/) > PREFETCH);
  await holder.release();
  await until('the duplicates', () => skipped() === 2 * PREFETCH - 1);
  await expectAllSettled(app);
  expect(shipped).toEqual(['7']);
  expect(log.warnings.filter((text) => /acknowledge/.test(text))).toEqual([]);
});

it('no message is lost while the store is down', async () => {
  const proxy = await startProxy(redis);
  const app = await consume(await recipe(), proxy.url);
  closeLater(proxy);
  proxy.cut();
  const ids = Array.from({ length: 20 }, (_, i) => `order-${i}`);
  publish(...ids);
  await until('a rejection', () => requeued(/LockUnavailableError/) > 0);
  await proxy.restore();
  await until('all orders', () => shipped.length >= ids.length);
  await expectAllSettled(app);
  expect(shipped.sort()).toEqual(ids.sort());
});

it('a message whose work fails is rejected, and does not return', async () => {
  const work = jest.fn((id: string) => id === 'bad' && Promise.reject(new Error('no such order')));
  const app = await consume(await recipe(work));
  publish('bad');
  await until('the rejection', () => log.warnings.some((text) => text.includes('was rejected')));
  await expectAllSettled(app);
  expect(work.mock.calls.filter(([id]) => id === 'bad')).toHaveLength(1);
});

it('after a shutdown during the work, another instance settles the redelivered messages without repeating the work', async () => {
  const [started, end] = [gate(), gate()];
  const first = await consume(await recipe(() => (started.open(), end.passed)));
  const isWaiting = contended(`${queue}:ship:7`);
  publish('7', '7');
  await Promise.all([started.passed, isWaiting]);
  const closing = first.close();
  await until('no consumer', async () => (await channel.checkQueue(queue)).consumerCount === 0);
  const second = await consume(await recipe(undefined, 'SecondService'));
  end.open();
  await closing;
  await until('both redelivered messages', () => skipped('SecondService') === 2);
  await expectAllSettled(second);
  expect(shipped).toEqual(['7']);
});

it('a locked handler with the acknowledgement inside stops the consumer, and the log says why', async () => {
  @Controller()
  class Consumer {
    @EventPattern<string>('order.paid')
    @DistributedLock('order:{id}')
    async onPaid(@Payload('id') id: string, @Ctx() context: RmqContext) {
      shipped.push(id);
      (context.getChannelRef() as Channel).ack(context.getMessage() as never);
    }
  }
  const app = await consume({ controllers: [Consumer] });
  await app.get(LockService).acquire('order:7', { onShutdown: 'release' });
  publish(...Array<string>(PREFETCH).fill('7'), 'other');
  await until('the errors', () => log.errors.length === PREFETCH);
  expect([shipped, (await channel.checkQueue(queue)).messageCount]).toEqual([[], 1]);
  expect(log.warnings).toEqual([expect.stringMatching(/^Consumer.onPaid could not acknowledge .* noAck: false/)]);
});
