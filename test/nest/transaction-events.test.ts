// A locked call that a transaction awaits is refused, and any other waits for the commit. These tests use the real
// nestjs-cls without a database. test/backends/sql/transactions/events.test.ts uses real transactions.
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { CommandHandler, CqrsModule, EventBus, EventsHandler, ofType, Saga } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Interval } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { Propagation, Transactional, TransactionHost } from '@nestjs-cls/transactional';
import { DistributedLock, LockModule, LockService, memoryBackend } from 'nestlock';
import type { FakeClock, TestLockBackend } from 'nestlock/testing';
import { AsyncLocalStorage } from 'node:async_hooks';
import { from, lastValueFrom, map, type Observable, of } from 'rxjs';
import { clsModule, Conflict, FakeDatabase, NO_TRANSACTION, SilentTransaction } from './cls-transactions';
import { around, FakeTransaction } from './fake-transactions';
import { closeWithClock, withFakeClock } from './route-support';
import { boot, closeLater, errorOf, gate, lockModule, log, settle, until } from './support';

const REFUSAL = { code: 'LOCK_CONFIG', message: expect.stringContaining('inside an open transaction') };
const ROLLED_BACK = { code: 'LOCK_TRANSACTION', outcome: 'rolledBack' };
const STALLED_AFTER = 30_000;
const WAIT_TIMEOUT = 10_000;

type Work = () => unknown;

const Traced = around(async (call, args) => call(...args));

class Message {
  constructor(readonly work: Work) {}
}
class Placed extends Message {}
class Paid extends Message {}
class Shipped extends Message {}
class Reserve extends Message {}

@Injectable()
class Stock {
  @DistributedLock('stock')
  async reserve(work: Work, _tx?: unknown) {
    return work();
  }

  @Traced
  @DistributedLock('stock')
  async traced(work: Work) {
    return work();
  }

  @Transactional<any>({ isolation: 'serializable' })
  @DistributedLock('stock')
  async joining(work: Work) {
    return work();
  }

  @Transactional(Propagation.RequiresNew)
  @DistributedLock('stock')
  async independent(work: Work) {
    return work();
  }

  @DistributedLock('stock', { returns: 'observable' })
  watch(): Observable<string> {
    return of('ran');
  }

  @Interval(60_000)
  @DistributedLock('stock')
  async scheduled() {
    return 'ran';
  }
}

@Injectable()
class Listeners {
  @OnEvent('unlocked')
  async unlocked(work: Work) {
    await work();
  }

  @OnEvent('locked')
  @DistributedLock('stock')
  async locked(work: Work) {
    await work();
  }

  @OnEvent('loud', { suppressErrors: false })
  @DistributedLock('stock')
  async loud(work: Work) {
    await work();
  }

  @OnEvent('once')
  @DistributedLock('stock', { once: '1h' })
  async once(work: Work) {
    await work();
  }

  @OnEvent('traced')
  @Traced
  @DistributedLock('stock')
  async traced(work: Work) {
    await work();
  }

  @OnEvent('audited')
  @Transactional('audit')
  @DistributedLock('stock')
  async audited(work: Work) {
    await work();
  }

  @OnEvent('in savepoint')
  @Transactional(Propagation.Nested)
  @DistributedLock('stock')
  async inSavepoint(work: Work) {
    await work();
  }

  @OnEvent('allowed')
  @DistributedLock('stock', { allowInTransaction: true })
  async allowed(work: Work) {
    await work();
  }

  @OnEvent('skipping')
  @DistributedLock('stock', { onBusy: 'skip' })
  async skipping(work: Work) {
    await work();
  }
}

@EventsHandler(Placed)
class LockedHandler {
  @DistributedLock('stock')
  async handle({ work }: Placed) {
    await work();
  }
}

@EventsHandler(Shipped)
class UnlockedHandler {
  async handle({ work }: Shipped) {
    await work();
  }
}

class Sagas {
  @Saga()
  reserve = (events: Observable<object>) =>
    events.pipe(
      ofType(Paid),
      map(({ work }) => new Reserve(work)),
    );
}

@CommandHandler(Reserve)
class ReserveHandler {
  @DistributedLock('stock')
  async execute({ work }: Reserve) {
    await work();
  }
}

let database: FakeDatabase;
let clock: FakeClock;
let backend: TestLockBackend;
let host: TransactionHost;
let locks: LockService;
let stock: Stock;
let emitter: EventEmitter2;
let bus: EventBus;
let close: () => Promise<void>;

async function start(given = new FakeDatabase(), providers: ModuleMetadata['providers'] = []): Promise<void> {
  const created = withFakeClock();
  ({ clock, backend } = created);
  database = given;
  closeWithClock(clock, () => close());

  const cls = clsModule(database, new FakeDatabase(undefined, 'audit'));
  const app = await boot({
    imports: [cls, created.module, EventEmitterModule.forRoot(), CqrsModule.forRoot()],
    providers: [Stock, Listeners, LockedHandler, UnlockedHandler, Sagas, ReserveHandler, ...providers],
  });
  close = () => app.close();
  host = app.get(TransactionHost);
  locks = app.get(LockService);
  stock = app.get(Stock);
  emitter = app.get(EventEmitter2);
  bus = app.get(EventBus);
}

const transaction = <T>(work: () => T | Promise<T>): Promise<T> => host.withTransaction(async () => work());
const nested = <T>(work: () => T | Promise<T>): Promise<T> => transaction(() => transaction(work));
const within = <T>(propagation: Propagation, work: () => T | Promise<T>): Promise<T> =>
  host.withTransaction(propagation, async () => work());

/** Returns work that records the transaction in which it runs, and the transactions that have ended by then. */
function recorder() {
  const runs: { tx: unknown; endings: string[] }[] = [];
  const work = (): void => void runs.push({ tx: host.tx, endings: [...database.endings] });
  return { runs, work };
}
const AFTER_COMMIT = [{ tx: NO_TRANSACTION, endings: ['commit'] }];

/** Sends an event, and lets the listeners reach their locks. */
async function sending(send: () => unknown): Promise<void> {
  send();
  await settle();
}

/** Runs a transaction that stays open after `work` until the test commits it. */
async function open(work: () => unknown): Promise<{ commit: () => Promise<void> }> {
  const finish = gate();
  const ended = transaction(async () => {
    await work();
    await finish.passed;
  });
  await settle();

  const commit = async (): Promise<void> => {
    finish.open();
    await ended;
    await settle();
  };
  return { commit };
}

async function decline(work: () => unknown): Promise<never> {
  await work();
  throw new RangeError('declined');
}

async function withHandle(work: Work): Promise<void> {
  await using _lock = await locks.acquire('stock');
  await work();
}

const emitTo = (listener: Work): boolean => emitter.emit('unlocked', listener);

/** Each way in which an event reaches a lock that ends with its critical section. */
const EVENTS: [string, (work: Work) => unknown][] = [
  ['a locked listener', (work) => emitter.emit('locked', work)],
  ['a listener with "once"', (work) => emitter.emit('once', work)],
  ['a listener with a tracing decorator', (work) => emitter.emit('traced', work)],
  ['a listener with a transaction of another database', (work) => emitter.emit('audited', work)],
  ["a listener's service", (work) => emitTo(() => stock.reserve(work))],
  ["a listener's service with a tracing decorator", (work) => emitTo(() => stock.traced(work))],
  ["a listener's run()", (work) => emitTo(() => locks.run('stock', work))],
  ["a listener's tryRun()", (work) => emitTo(() => locks.tryRun('stock', work))],
  ["a listener's once()", (work) => emitTo(() => locks.once('stock', work, { remember: '1h' }))],
  ['a locked event handler', (work) => bus.publish(new Placed(work))],
  ["an event handler's service", (work) => bus.publish(new Shipped(() => stock.reserve(work)))],
  ["a saga's command", (work) => bus.publish(new Paid(work))],
];

const HANDLES: [string, (work: Work) => unknown][] = [
  ["a listener's handle", (work) => emitTo(() => withHandle(work))],
  ["an event handler's handle", (work) => bus.publish(new Shipped(() => withHandle(work)))],
];

describe.each([...EVENTS, ...HANDLES])('%s', (_, send) => {
  beforeEach(() => start());

  it('waits for the commit, and then runs outside the transaction', async () => {
    const { runs, work } = recorder();
    const { commit } = await open(() => sending(() => send(work)));
    await clock.advance(2 * WAIT_TIMEOUT);
    expect(backend.asked('stock')).toEqual([]);

    await commit();
    expect(runs).toEqual(AFTER_COMMIT);
    expect(log.errors).toEqual([]);
  });

  it('rejects if the transaction is rolled back at once', async () => {
    const { runs, work } = recorder();
    await errorOf(host.withTransaction(() => decline(() => void send(work))));

    await until(() => log.errors.length > 0);
    expect(backend.asked('stock')).toEqual([]);
    expect(runs).toEqual([]);
  });

  it('runs if the application closes before the commit', async () => {
    const { runs, work } = recorder();
    const { commit } = await open(() => sending(() => send(work)));

    const closing = close();
    await settle();
    await commit();
    await closing;
    expect(runs).toEqual(AFTER_COMMIT);
  });
});

describe('a call that waits for the commit', () => {
  beforeEach(() => start());

  it.each(EVENTS)('leaves the async context of a nested transactional method: %s', async (_, send) => {
    const { runs, work } = recorder();
    await nested(() => sending(() => send(work)));

    await settle();
    expect(runs).toEqual(AFTER_COMMIT);
  });

  it('says that the transaction was rolled back', async () => {
    let error!: Promise<unknown>;
    await errorOf(transaction(() => decline(() => sending(() => (error = errorOf(stock.reserve(jest.fn())))))));

    expect(await error).toMatchObject({ ...ROLLED_BACK, key: 'stock' });
  });

  it('logs a rollback if it is a listener whose error would terminate the process', async () => {
    const work = jest.fn();
    let emitted!: Promise<unknown>;
    await errorOf(transaction(() => decline(() => sending(() => (emitted = emitter.emitAsync('loud', work))))));

    await emitted;
    expect(log.errors).toEqual([expect.stringMatching(/^Listeners\.loud has not handled an event\. .* rolled back/)]);
    expect(work).not.toHaveBeenCalled();
  });

  it('does not run if the commit fails', async () => {
    database.onCommit = () => Promise.reject(new Error('Connection lost'));
    let error!: Promise<unknown>;
    await errorOf(transaction(() => sending(() => (error = errorOf(stock.reserve(jest.fn()))))));

    expect(await error).toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'unknown' });
  });

  it('does not run if its savepoint is rolled back', async () => {
    const { runs, work } = recorder();
    const emit = () => sending(() => emitter.emit('locked', work));
    await transaction(async () => {
      await errorOf(within(Propagation.Nested, () => decline(emit)));
      await within(Propagation.Nested, emit);
    });

    await settle();
    expect(runs).toEqual(AFTER_COMMIT);
    expect(log.errors).toEqual([expect.stringContaining('was rolled back')]);
  });

  it('runs only for the last attempt of a transaction that is repeated', async () => {
    const handled: number[] = [];
    let attempts = 0;
    await transaction(async () => {
      const attempt = ++attempts;
      await sending(() => emitter.emit('locked', () => handled.push(attempt)));
      if (attempt === 1) throw new Conflict();
    });

    await settle();
    expect(handled).toEqual([2]);
  });

  it('waits only for the innermost independent transaction', async () => {
    const { runs, work } = recorder();
    const { commit } = await open(() => within(Propagation.RequiresNew, () => void emitter.emit('locked', work)));

    expect(runs).toEqual(AFTER_COMMIT);
    await commit();
  });

  it("runs in the order of the events, and before the next event of the transaction's caller", async () => {
    const statuses: string[] = [];
    const emit = (status: string): void => void emitter.emit('locked', () => statuses.push(status));

    await transaction(() => {
      emit('created');
      emit('paid');
    });
    emit('shipped');

    await until(() => statuses.length === 3);
    expect(statuses).toEqual(['created', 'paid', 'shipped']);
  });

  it('rejects after a rollback if it has the key of the lock around the transaction', async () => {
    const { runs, work } = recorder();
    await errorOf(stock.reserve(() => transaction(() => decline(() => sending(() => emitter.emit('locked', work))))));

    await settle();
    expect(runs).toEqual([]);
    expect(log.errors).toEqual([expect.stringContaining('was rolled back')]);
  });

  it('ends when its signal aborts', async () => {
    const controller = new AbortController();
    let error!: Promise<unknown>;
    const { commit } = await open(() => {
      error = errorOf(locks.run('stock', jest.fn(), { signal: controller.signal }));
    });

    controller.abort(new RangeError('cancelled'));
    expect(await error).toBeInstanceOf(RangeError);
    await commit();
  });

  it('gets a new transaction under its lock, if a decorator above the lock has joined the old one', async () => {
    const { runs, work } = recorder();
    const isHeldAtCommit: boolean[] = [];
    await transaction(() => sending(() => emitTo(() => stock.joining(work))));
    await settle();

    expect(runs).toEqual([{ tx: expect.objectContaining({ isTransaction: true }), endings: ['commit'] }]);
    expect(database.options).toEqual([{}, { isolation: 'serializable' }]);

    database.onCommit = async () => isHeldAtCommit.push((await locks.inspect('stock')).holders.length > 0);
    await transaction(() => sending(() => emitTo(() => stock.joining(work))));
    await settle();
    expect(isHeldAtCommit).toEqual([false, true]);
  });

  it("gets no new transaction for its caller's join", async () => {
    const { runs, work } = recorder();
    await nested(() => sending(() => emitTo(() => stock.traced(work))));

    await settle();
    expect(runs).toEqual(AFTER_COMMIT);
  });

  it('is not needed with "allowInTransaction", which also runs after a rollback', async () => {
    const { runs, work } = recorder();
    await errorOf(transaction(() => decline(() => sending(() => emitter.emit('allowed', work)))));

    expect(runs).toMatchObject([{ endings: [] }]);
  });
});

describe('a long transaction', () => {
  beforeEach(() => start());

  /** Runs a transaction that sends an event after each pause. */
  const importRows = (pauses: number[], send: () => unknown) =>
    transaction(async () => {
      for (const pause of pauses) {
        await clock.advance(pause);
        await sending(send);
      }
    });

  it('loses no event while it continues to send events', async () => {
    const { runs, work } = recorder();
    const pause = STALLED_AFTER - 1;
    await importRows([0, pause, pause, pause], () => emitTo(() => stock.reserve(work)));

    await settle();
    expect(runs).toHaveLength(4);
    expect(log.errors).toEqual([]);
  });

  it('loses no event of a service to its own backlog', async () => {
    const work = jest.fn(() => new Promise<void>((resolve) => clock.setTimeout(resolve, WAIT_TIMEOUT / 2)));
    await importRows([0, 0, 0, 0, 0], () => emitTo(() => stock.reserve(work)));

    await clock.advance(3 * WAIT_TIMEOUT);
    expect(work).toHaveBeenCalledTimes(5);
  });

  it('skips only the events that would also have been skipped without the wait', async () => {
    const work = jest.fn(() => new Promise<void>((resolve) => clock.setTimeout(resolve, 100)));
    await importRows([0, 0, 1_000], () => emitter.emit('skipping', work));

    await clock.advance(1_000);
    expect(work).toHaveBeenCalledTimes(2);
  });

  it('still delays the events that follow a stall', async () => {
    const { runs, work } = recorder();
    await importRows([0, STALLED_AFTER], () => emitTo(() => stock.reserve(work)));

    await settle();
    expect(runs).toEqual(AFTER_COMMIT);
    expect(log.errors).toEqual([expect.stringContaining('inside an open transaction')]);
  });
});

describe('a transaction that awaits the call', () => {
  beforeEach(() => start());

  it('may catch the refusal, and commit', async () => {
    const error = await transaction(() => errorOf(stock.reserve(jest.fn())));

    expect(error).toMatchObject(REFUSAL);
    expect(database.endings).toEqual(['commit']);
  });

  it.each<[string, (work: Work) => Promise<unknown>]>([
    ['a locked listener', (work) => emitter.emitAsync('locked', work)],
    ["a listener's service", (work) => emitter.emitAsync('unlocked', () => stock.reserve(work))],
    ["a listener's handle", () => emitter.emitAsync('unlocked', () => withHandle(jest.fn()))],
  ])('fails under emitAsync() with %s', async (_, send) => {
    const { runs, work } = recorder();

    await expect(nested(() => send(work))).rejects.toMatchObject(REFUSAL);
    expect(database.endings).toEqual(['rollback']);
    expect(runs).toEqual([]);
  });

  it('fails under emitAsync() if the listener has the key of the lock around the transaction', async () => {
    const call = stock.reserve(() => transaction(() => emitter.emitAsync('locked', jest.fn())));

    await expect(call).rejects.toMatchObject(REFUSAL);
  });

  it('gets the usual answers for the key of the lock around it', async () => {
    const aroundTransaction = (call: Work) => stock.reserve(() => transaction(call));
    const tryThroughRxJs = () => lastValueFrom(from(locks.tryRun('stock', jest.fn())));

    await expect(aroundTransaction(() => stock.reserve(jest.fn()))).rejects.toMatchObject({ code: 'LOCK_REENTRY' });
    expect(await aroundTransaction(tryThroughRxJs)).toEqual({ ran: false });
  });

  it('does not fail the enclosing transaction, which may catch its error', async () => {
    await transaction(() => errorOf(within(Propagation.RequiresNew, () => emitter.emitAsync('locked', jest.fn()))));

    expect(database.endings).toEqual(['rollback', 'commit']);
  });

  it('runs a method with REQUIRES_NEW above its lock', async () => {
    expect(await transaction(() => stock.independent(() => 'ran'))).toBe('ran');
  });

  it('runs a scheduled method', async () => {
    expect(await transaction(() => stock.scheduled())).toBe('ran');
  });

  it('is refused only after 30 s if RxJS hides the await', async () => {
    const onError = jest.fn();
    transaction(() => lastValueFrom(from(stock.reserve(jest.fn())))).catch(onError);
    await settle();

    await clock.advance(STALLED_AFTER - 1);
    expect(onError).not.toHaveBeenCalled();
    await clock.advance(1);
    await settle();
    expect(onError).toHaveBeenCalledWith(expect.objectContaining(REFUSAL));
  });

  it('lets a locked listener run after 30 s if RxJS hides the await', async () => {
    const { runs, work } = recorder();
    const ended = transaction(() => lastValueFrom(from(emitter.emitAsync('locked', work))));
    await settle();

    await clock.advance(STALLED_AFTER);
    await ended;
    expect(runs).toMatchObject([{ endings: [] }]);
  });

  it('fails after 30 s if it begins to await emitAsync() later', async () => {
    const error = errorOf(
      transaction(async () => {
        const emitted = emitter.emitAsync('locked', jest.fn());
        await settle();
        await emitted;
      }),
    );
    await settle();
    await settle();

    await clock.advance(STALLED_AFTER);
    expect(await error).toMatchObject(REFUSAL);
  });

  it('is refused at once for an Observable', async () => {
    await expect(transaction(() => lastValueFrom(stock.watch()))).rejects.toMatchObject(REFUSAL);
  });
});

describe('a handle', () => {
  beforeEach(() => start());

  it('fails the transaction that releases it', async () => {
    await expect(transaction(() => withHandle(jest.fn()))).rejects.toMatchObject({ ...REFUSAL, key: 'stock' });
    expect(database.endings).toEqual(['rollback']);
  });

  it('fails the whole transaction if a savepoint releases it', async () => {
    const call = transaction(() => within(Propagation.Nested, () => withHandle(jest.fn())).catch(() => undefined));

    await expect(call).rejects.toMatchObject(REFUSAL);
  });

  it('does not replace the error of the transaction', async () => {
    await expect(transaction(() => decline(() => withHandle(jest.fn())))).rejects.toThrow('declined');
  });

  it('may be released after the commit, even inside an enclosing transaction', async () => {
    await transaction(async () => {
      await using _lock = await within(Propagation.RequiresNew, () => locks.acquire('stock'));
    });

    expect(database.endings).toEqual(['commit', 'commit']);
  });

  it.each(['acquire', 'tryAcquire'] as const)('of %s may be released with "allowInTransaction"', async (method) => {
    await transaction(async () => {
      await using _lock = await locks[method]('stock', { allowInTransaction: true });
    });

    expect(database.endings).toEqual(['commit']);
  });

  it('does not wait if RxJS hides who awaits it', async () => {
    await using lock = await transaction(() => lastValueFrom(from(locks.acquire('stock'))));

    expect(lock.held).toBe(true);
  });

  it('does not wait for a transaction that would stay in its async context', async () => {
    const { runs, work } = recorder();
    await nested(() => sending(() => emitTo(() => withHandle(work))));

    expect(runs).toMatchObject([{ endings: [] }]);
    expect(database.endings).toEqual(['commit']);
  });
});

describe('a call that cannot wait', () => {
  it.each<[string, () => unknown]>([
    ['receives the transaction', () => stock.reserve(jest.fn(), host.tx)],
    ['returns an Observable', () => lastValueFrom(stock.watch())],
  ])('is refused if it %s, and the transaction commits', async (_, call) => {
    await start();
    await transaction(() => sending(() => emitTo(call)));

    expect(log.errors).toEqual([expect.stringContaining('inside an open transaction')]);
    expect(database.endings).toEqual(['commit']);
  });

  it('runs inside if it is a listener whose own savepoint awaits it', async () => {
    await start();
    const { runs, work } = recorder();
    await transaction(() => sending(() => emitter.emit('in savepoint', work)));

    expect(runs).toMatchObject([{ endings: [] }]);
  });
});

describe('with a library that sends statements after the end of its transaction', () => {
  beforeEach(() => start(new FakeDatabase(SilentTransaction)));

  it('a locked listener waits, but a service is refused', async () => {
    const { runs, work } = recorder();
    await nested(async () => {
      await sending(() => emitter.emit('locked', work));
      await sending(() => emitTo(() => stock.reserve(work)));
    });

    await settle();
    expect(runs).toEqual(AFTER_COMMIT);
    expect(log.errors).toEqual([expect.stringContaining('inside an open transaction')]);
  });

  it('the event of a savepoint waits for the whole transaction', async () => {
    const { runs, work } = recorder();
    const { commit } = await open(() => within(Propagation.Nested, () => void emitter.emit('locked', work)));
    expect(runs).toEqual([]);

    await commit();
    expect(runs).toEqual(AFTER_COMMIT);
  });

  it.each([Propagation.Required, Propagation.Nested])(
    'a timer of a method with %s locks after the commit, outside the transaction',
    async (propagation) => {
      const { runs, work } = recorder();
      const later = await transaction(() => within(propagation, () => AsyncLocalStorage.snapshot()));

      await later(() => stock.reserve(work));
      expect(runs).toEqual(AFTER_COMMIT);
    },
  );

  it('a method with REQUIRES_NEW above its lock runs', async () => {
    expect(await transaction(() => stock.independent(() => 'ran'))).toBe('ran');
  });
});

it('with the option "transactions", a listener does not wait for the transaction of its own decorator', async () => {
  @Injectable()
  class Ledger {
    @OnEvent('paid')
    @Transactional()
    @DistributedLock('account')
    async onPaid(work: Work) {
      await work();
    }
  }
  const { clock: stopped, backend: store } = withFakeClock();
  const useFactory = (transactions: TransactionHost) => ({ backend: store, transactions });
  const ledger = LockModule.forRootAsync({ inject: [TransactionHost], useFactory });
  closeWithClock(stopped, () => close());
  const app = await boot({
    imports: [clsModule(new FakeDatabase()), ledger, EventEmitterModule.forRoot()],
    providers: [Ledger],
  });
  close = () => app.close();
  const work = jest.fn();

  app.get(EventEmitter2).emit('paid', work);
  await until(() => work.mock.calls.length > 0);
});

describe('with the async context of typeorm-transactional', () => {
  /** As in version 0.5, all transactions of a request share one context, which returns to the enclosing one. */
  class SharedSource {
    readonly #managers: object[] = [];

    constructor() {
      Object.defineProperty(this, 'manager', { get: () => this.#managers.at(-1) ?? {} });
    }

    createQueryRunner(): void {}

    async transaction(work: (manager: object) => unknown): Promise<void> {
      const queryRunner = new FakeTransaction();
      const manager = { queryRunner, query() {}, createQueryBuilder() {} };
      this.#managers.push(manager);
      await work(manager);
      this.#managers.pop();
      queryRunner.commitTransaction();
    }
  }

  let source: SharedSource;
  beforeEach(() => {
    source = new SharedSource();
    return start(undefined, [{ provide: SharedSource, useValue: source }]);
  });

  it('a service is refused if it finds the enclosing transaction after its wait', async () => {
    const work = jest.fn();
    await source.transaction(async () => {
      await source.transaction(() => sending(() => emitTo(() => stock.reserve(work))));
      await settle();
    });

    expect(work).not.toHaveBeenCalled();
    expect(log.errors).toEqual([expect.stringContaining('inside an open transaction')]);
  });

  it('a service below a decorator is refused, because that may have joined the transaction', async () => {
    const work = jest.fn();
    await source.transaction(() => sending(() => emitTo(() => stock.traced(work))));

    await settle();
    expect(work).not.toHaveBeenCalled();
  });
});

describe.each(['before', 'after'])(
  'if Nest creates the host %s LockModule, a test that only calls compile()',
  (order) => {
    async function compile(): Promise<void> {
      const isHostLate = order === 'after';
      database = new FakeDatabase();
      if (isHostLate) database.connect = settle;
      const lateLocks = LockModule.forRootAsync({
        useFactory: () => settle().then(() => ({ backend: memoryBackend() })),
      });

      const imports = [clsModule(database), isHostLate ? lockModule() : lateLocks];
      const testing = closeLater(await Test.createTestingModule({ imports, providers: [Stock] }).compile());
      host = testing.get(TransactionHost);
      locks = testing.get(LockService);
      stock = testing.get(Stock);
    }

    it('refuses an awaited call', async () => {
      await compile();

      await expect(transaction(() => stock.reserve(jest.fn()))).rejects.toMatchObject(REFUSAL);
    });

    it('fails even its first transaction for a handle', async () => {
      await compile();

      await expect(transaction(() => withHandle(jest.fn()))).rejects.toMatchObject(REFUSAL);
    });
  },
);

describe('a program that takes no lock in a transaction', () => {
  beforeEach(() => start());

  it('gets the results and errors of its transactions, with its own frames in the stack trace', async () => {
    async function checkout(): Promise<void> {
      await host.withTransaction(() => decline(settle));
    }

    expect(await nested(() => 7)).toBe(7);
    expect((await errorOf(checkout())).stack).toContain('checkout');
    expect(() => host.withTransaction(Propagation.Mandatory, jest.fn())).toThrow('no existing transaction');
  });

  it('finds no new key on the host', () => {
    expect(Object.keys(host)).not.toContain('withTransaction');
  });

  it.each(['the host', 'its prototype'])('can replace and restore the method of %s', async (owner) => {
    const spy = jest.spyOn(owner === 'the host' ? host : TransactionHost.prototype, 'withTransaction');
    spy.mockResolvedValue('replaced');
    expect(await transaction(() => 'real')).toBe('replaced');

    spy.mockRestore();
    expect(await transaction(() => 'real')).toBe('real');
  });

  it('keeps its mock of the host', async () => {
    const withTransaction = jest.fn();
    const mock = { tx: {}, isTransactionActive: jest.fn(), withoutTransaction: jest.fn(), withTransaction };
    await boot({ imports: [lockModule()], providers: [{ provide: 'host', useValue: mock }] });

    expect(mock.withTransaction).toBe(withTransaction);
  });
});
