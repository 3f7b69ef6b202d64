// For an event, `waitTimeout` begins again whenever a call ahead gets the lock.
import { Controller, Injectable } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { EventPattern, KafkaContext, ServerTCP } from '@nestjs/microservices';
import { DistributedLock, LockModule, type LockModuleOptions, LockService } from 'nestlock';
import { FakeClock, TestLockBackend } from 'nestlock/testing';
import { freePort } from '../support/servers/ports';
import { closeWithClock } from './route-support';
import { log, moduleOf, settle } from './support';

const WAIT_TIMEOUT = 10_000;
/** With this duration of the work, in ms, a fixed `waitTimeout` admits three calls. */
const WORK = 4_000;
const EVENTS = 8;
const ALL = [...Array(EVENTS).keys()];
const ADMITTED = [0, 1, 2];

type Work = () => Promise<unknown>;

@Injectable()
class Stock {
  @DistributedLock('stock')
  async reserve(work: Work) {
    await work();
  }

  @OnEvent('locked')
  @DistributedLock('stock')
  async locked(work: Work) {
    await work();
  }

  @OnEvent('two keys')
  @DistributedLock(['stock', 'stock2'])
  async twoKeys(work: Work) {
    await work();
  }

  @OnEvent('own key')
  @DistributedLock('order:{1}')
  async ownKey(work: Work, _order: number) {
    await this.reserve(work);
  }

  @OnEvent('limited')
  @DistributedLock('stock', { waitTimeout: WAIT_TIMEOUT })
  async limited(work: Work) {
    await work();
  }

  @OnEvent('answered')
  @DistributedLock('stock', { onBusy: () => undefined })
  async answered(work: Work) {
    await work();
  }
}

@Controller()
class Consumer {
  @EventPattern<string>('paid')
  async onPaid(work: Work) {
    await work();
  }
}

async function start(options: Pick<LockModuleOptions, 'transactions'> = {}) {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const locksModule = LockModule.forRoot({ backend, ttl: '10m', ...options });
  const imports = [locksModule, EventEmitterModule.forRoot()];

  const server = new ServerTCP({ host: '127.0.0.1', port: await freePort() });
  const root = moduleOf({ imports, controllers: [Consumer], providers: [Stock] });
  const app = await NestFactory.createMicroservice(root, { strategy: server, logger: log });
  closeWithClock(clock, () => app.close());
  await app.listen();

  /** Sends all events at once, and returns those that are handled. */
  async function handled(send: (work: Work, event: number) => unknown): Promise<number[]> {
    const started: number[] = [];
    for (const event of ALL) {
      const work = (): Promise<void> => {
        started.push(event);
        return new Promise((resolve) => clock.setTimeout(resolve, WORK));
      };
      Promise.resolve(send(work, event)).catch(() => undefined);
      await settle();
    }

    await clock.advance(EVENTS * WORK);
    return started;
  }

  const deliver = (work: Work, context: object = {}) =>
    server.handleEvent('paid', { pattern: 'paid', data: work }, context as never);
  const events = app.get(EventEmitter2);
  return { clock, backend, handled, deliver, events, stock: app.get(Stock), locks: app.get(LockService) };
}

describe('a backlog loses no event', () => {
  it.each(['locked', 'two keys', 'own key'])('of the listener "%s"', async (name) => {
    const { handled, events } = await start();

    expect(await handled((work, event) => events.emit(name, work, event))).toEqual(ALL);
  });

  it('of a listener with the option "transactions"', async () => {
    const { handled, events } = await start({ transactions: { tx: undefined, withTransaction: (work) => work() } });

    expect(await handled((work) => events.emit('locked', work))).toEqual(ALL);
  });

  it.each(['a service', 'run()', 'acquire()'] as const)('that reaches %s through @EventPattern', async (how) => {
    const { handled, deliver, stock, locks } = await start();
    const lockedCalls = {
      'a service': (work: Work) => stock.reserve(work),
      'run()': (work: Work) => locks.run('stock', work),
      'acquire()': async (work: Work) => {
        await using _lock = await locks.acquire('stock');
        await work();
      },
    };

    expect(await handled((work) => deliver(() => lockedCalls[how](work)))).toEqual(ALL);
  });

  it('whose second key is briefly busy after the wait for its first', async () => {
    const { handled, events, clock, backend } = await start();
    const holdSecondKey = async (): Promise<void> => {
      const release = await backend.holdElsewhere('stock2');
      clock.setTimeout(() => void release(), 6 * WORK);
    };
    await holdSecondKey();

    const started = await handled((work, event) => events.emit(event < 5 ? 'locked' : 'two keys', work));
    await clock.advance(EVENTS * WORK);
    expect(started).toEqual(ALL);
  });

  it('and is logged at most once in 10 s', async () => {
    const { handled, events } = await start();
    await handled((work) => events.emit('locked', work));

    const warning = expect.stringMatching(/^An event has waited 10000 ms for the lock "stock", .* set "waitTimeout"/);
    expect(log.warnings).toEqual([warning, warning]);
  });
});

describe('the timeout stays fixed', () => {
  it.each(['limited', 'answered'])('for the listener "%s"', async (name) => {
    const { handled, events } = await start();

    expect(await handled((work) => events.emit(name, work))).toEqual(ADMITTED);
  });

  it('for a call that is no event', async () => {
    const { handled, stock } = await start();

    expect(await handled((work) => stock.reserve(work))).toEqual(ADMITTED);
  });

  it('on Kafka, which repeats the event', async () => {
    const { handled, deliver, stock } = await start();
    const context = new KafkaContext([] as never);

    expect(await handled((work) => deliver(() => stock.reserve(work), context))).toEqual(ADMITTED);
  });
});

it.each([
  ['leases', {}],
  ['the option "transactions"', { transactions: { tx: undefined, withTransaction: (work: any) => work() } }],
])('with %s, an event gives up one waitTimeout after the queue has last advanced', async (_, options) => {
  const { clock, events } = await start(options);
  const hang = Promise.withResolvers<void>();
  events.emit('locked', () => new Promise<void>((resolve) => clock.setTimeout(resolve, WORK)));
  events.emit('locked', () => hang.promise);
  events.emit('locked', jest.fn());
  await settle();

  await clock.advance(WORK + WAIT_TIMEOUT - 1);
  expect(log.errors).toEqual([]);

  await clock.advance(1);
  await settle();
  expect(log.errors).toHaveLength(1);
  hang.resolve();
});
