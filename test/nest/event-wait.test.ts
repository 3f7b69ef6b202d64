// Tests that an event which its transport never repeats waits for its first lock without limit.
import { applyDecorators, Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, EventPattern, KafkaContext, MessagePattern } from '@nestjs/microservices';
import { ServerTCP, Transport } from '@nestjs/microservices';
import { DistributedLock, LockService } from 'nestlock';
import { lastValueFrom } from 'rxjs';
import { freePort } from '../support/servers/ports';
import { closeWithClock, type Decorator, withFakeClock } from './route-support';
import { closeLater, contended, errorOf, gate, log, moduleOf, settle, until } from './support';

/** The default `waitTimeout`, in ms. */
const WAIT_TIMEOUT = 10_000;

/** How long an event waits before a warning is logged, in ms. */
const SLOW_WAIT = 10_000;

/** Starts a microservice with one handler, which has these decorators from the top down, and the pattern `paid`. */
async function start(...decorators: Decorator[]) {
  const handle = jest.fn<unknown, [unknown]>();

  @Controller()
  class Consumer {
    @applyDecorators(...decorators.toReversed())
    async onPaid(payment: unknown): Promise<void> {
      await handle(payment);
    }
  }

  const { clock, backend, module } = withFakeClock();
  const options = { host: '127.0.0.1', port: await freePort() };
  const server = new ServerTCP(options);
  const root = moduleOf({ imports: [module], controllers: [Consumer] });
  const app = await NestFactory.createMicroservice(root, { strategy: server, logger: log });
  const client = ClientProxyFactory.create({ transport: Transport.TCP, options });
  closeLater({ close: async () => client.close() });
  closeWithClock(clock, () => app.close());
  await app.listen();

  /** Delivers an event without the network, and resolves when it waits for its lock. */
  const deliver = async (data: unknown, context: object = {}): Promise<void> => {
    server.handleEvent('paid', { pattern: 'paid', data }, context as never).catch(() => undefined);
    await settle();
  };
  return { handle, clock, backend, client, deliver, locks: app.get(LockService) };
}

const onEvent = (): Decorator => EventPattern<string>('paid');

const lostEvents = (): string[] => log.errors.filter((error) => error.includes('did not handle a message'));

it('events wait beyond the waitTimeout of the module, and are all handled', async () => {
  const { handle, clock, backend, client } = await start(onEvent(), DistributedLock('k'));
  const release = await backend.holdElsewhere('k');

  const waiting = contended('nestlock:k');
  for (const payment of [1, 2, 3]) client.emit('paid', payment);
  await waiting;
  await clock.advance(10 * WAIT_TIMEOUT);
  expect(handle).not.toHaveBeenCalled();
  expect(log.errors).toEqual([]);

  await release();
  await until(() => handle.mock.calls.length === 3);
  expect(handle.mock.calls.flat()).toEqual([1, 2, 3]);
});

it("an event with scope: 'request' waits without limit too", async () => {
  const { handle, clock, backend, deliver } = await start(onEvent(), DistributedLock('k', { scope: 'request' }));
  const release = await backend.holdElsewhere('k');
  await deliver(1);
  await clock.advance(10 * WAIT_TIMEOUT);

  await release();
  await until(() => handle.mock.calls.length === 1);
});

describe('the wait is limited', () => {
  it("by the decorator's waitTimeout", async () => {
    const { clock, backend, deliver } = await start(onEvent(), DistributedLock('k', { waitTimeout: 1_000 }));
    await backend.holdElsewhere('k');
    await deliver(1);

    await clock.advance(1_000);
    expect(lostEvents()).toHaveLength(1);
  });

  it("by onBusy: 'skip'", async () => {
    const { handle, backend, deliver } = await start(onEvent(), DistributedLock('k', { onBusy: 'skip' }));
    const release = await backend.holdElsewhere('k');
    await deliver('skipped');

    await release();
    await deliver('handled');
    expect(handle.mock.calls.flat()).toEqual(['handled']);
  });

  it('for a second lock, so that a deadlock ends', async () => {
    const { clock, backend, deliver, locks } = await start(
      onEvent(),
      DistributedLock('first'),
      DistributedLock('second'),
    );
    await backend.holdElsewhere('second');
    await deliver(1);

    await clock.advance(WAIT_TIMEOUT);
    expect(lostEvents()).toHaveLength(1);
    expect(await locks.tryRun('first', () => undefined)).toMatchObject({ ran: true });
  });

  it('on Kafka, which repeats the event', async () => {
    const { handle, clock, backend, deliver } = await start(onEvent(), DistributedLock('k'));
    const release = await backend.holdElsewhere('k');
    await deliver('timed out', new KafkaContext([] as never));
    await clock.advance(WAIT_TIMEOUT);

    await release();
    await deliver('handled');
    expect(handle.mock.calls.flat()).toEqual(['handled']);
  });

  it('for @MessagePattern, whose sender receives the error', async () => {
    const { clock, backend, client } = await start(MessagePattern('paid'), DistributedLock('k'));
    await backend.holdElsewhere('k');

    const waiting = contended('nestlock:k');
    const onError = jest.fn();
    void errorOf(lastValueFrom(client.send('paid', 1))).then(onError);
    await waiting;

    await clock.advance(WAIT_TIMEOUT);
    await until(() => onError.mock.calls.length > 0, 'the error');
  });
});

describe('a long wait', () => {
  const WARNING = /^An event of Consumer\.onPaid has waited 10 s for the lock "k", .* set "waitTimeout"/;

  it('is logged at most once in 10 s for each handler', async () => {
    const { clock, backend, deliver } = await start(onEvent(), DistributedLock('k'));
    await backend.holdElsewhere('k');
    await deliver(1);
    await clock.advance(SLOW_WAIT - 1);
    await deliver(2);
    expect(log.warnings).toEqual([]);

    await clock.advance(1);
    expect(log.warnings).toEqual([expect.stringMatching(WARNING)]);

    await deliver(3);
    await clock.advance(SLOW_WAIT - 1);
    expect(log.warnings).toHaveLength(1);

    await clock.advance(1);
    expect(log.warnings).toHaveLength(2);
  });

  it('is not logged for an event that is being handled', async () => {
    const { handle, clock, deliver } = await start(onEvent(), DistributedLock('k'));
    const work = gate();
    handle.mockReturnValue(work.passed);
    await deliver(1);
    expect(handle).toHaveBeenCalled();

    await clock.advance(2 * SLOW_WAIT);
    work.open();
    expect(log.warnings).toEqual([]);
  });

  it('is not logged for an event that has failed to get its lock', async () => {
    const { clock, backend, deliver } = await start(onEvent(), DistributedLock('k'));
    backend.goDown();
    await deliver(1);
    expect(lostEvents()).toHaveLength(1);

    await clock.advance(2 * SLOW_WAIT);
    expect(log.warnings).not.toContainEqual(expect.stringMatching(WARNING));
  });
});
