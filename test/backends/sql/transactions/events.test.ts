// Events that are emitted inside the transactions of real libraries, and whose listeners take a lock.
import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { closeLater, errorOf, log, settle } from '../../../nest/support';
import { load } from '../../../support/orms/install';
import { LONG_TIMEOUT_OPTIONS } from '../../../support/processes/backend-choice';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import {
  type AmbientLibrary,
  mikroOrm,
  nestjsCls,
  sequelize7,
  transactionHost,
  typeOrmTransactional,
} from './ambient-libraries';
import { bootWith, useAccount } from './slow-commits';

const REFUSAL = { code: 'LOCK_CONFIG', message: expect.stringContaining('inside an open transaction') };
const ORDERS = 6;

type Work = () => Promise<unknown>;

const account = useAccount();

@Injectable()
class Listeners {
  @DistributedLock('account')
  async service(work: Work) {
    await work();
  }

  @OnEvent('calls a service')
  async callsService(work: Work) {
    await this.service(work);
  }

  @OnEvent('is locked')
  @DistributedLock('account')
  async locked(work: Work) {
    await work();
  }

  @OnEvent('starts later', { async: true })
  @DistributedLock('account')
  async later(work: Work) {
    await work();
  }
}

async function start(open: (url: string) => Promise<AmbientLibrary>) {
  const library = await account.open(open);
  const app = await bootWith(library, { imports: [EventEmitterModule.forRoot()], providers: [Listeners] });
  return { library, app, events: app.get(EventEmitter2), deposit: () => account.add(library.query) };
}

const balanceOf = (balance: number) =>
  until(`the balance ${balance}, or an error`, async () => (await account.balance()) === balance || log.errors.length);

describe.each([
  ['nestjs-cls', nestjsCls],
  ['typeorm-transactional', typeOrmTransactional],
  ['Sequelize 7', sequelize7],
] as const)('in a transaction of %s', (_, open) => {
  describe.each(['is locked', 'calls a service'])('a listener that %s', (event) => {
    it('loses no update, even for the event of a nested method', async () => {
      const { library, events, deposit } = await start(open);
      const { transactional, query } = library;
      const order = () =>
        transactional(async () => {
          await transactional(async () => events.emit(event, deposit));
          await query('SELECT pg_sleep(0.05)');
        });

      await Promise.all(Array.from({ length: ORDERS }, order));
      await balanceOf(ORDERS);
      expect(log.errors).toEqual([]);
    });

    it('does not run after a rollback', async () => {
      const { library, events } = await start(open);
      const work = jest.fn();
      const declined = library.transactional(async () => {
        events.emit(event, work);
        await library.query('SELECT 1 / 0');
      });

      await expect(declined).rejects.toThrow('division by zero');
      await until('the error', () => log.errors.length > 0);
      expect(log.errors).toEqual([expect.stringContaining('was rolled back')]);
      expect(work).not.toHaveBeenCalled();
    });
  });

  it('a listener that starts during the commit reads its writes', async () => {
    const { library, events, deposit } = await start(open);
    const pool = DATABASES[0]!.pool(account.server.url, 1);
    const blocker = await pool.connect();
    await blocker.query('SELECT pg_advisory_lock(1)'); // delays the commit
    const listener = jest.fn(deposit);

    const order = library.transactional(async () => {
      await deposit();
      events.emit('starts later', listener);
    });
    await until('the commit', async () => (await account.server.query(DATABASES[0]!.blocked)).length > 0);
    await settle();
    const callsDuringCommit = listener.mock.calls.length;
    blocker.release();
    await pool.end();
    await order;

    expect(callsDuringCommit).toBe(0);
    await balanceOf(2);
    expect(log.errors).toEqual([]);
  });
});

describe.each([
  ['nestjs-cls', nestjsCls],
  ['Sequelize 7', sequelize7],
] as const)('with %s, a service whose decorator has joined the transaction of its listener', (_, open) => {
  it('is atomic after its wait', async () => {
    const library = await account.open(open);
    class Accounts {
      @library.Transactional
      @DistributedLock('account')
      async depositAndFail() {
        await account.add(library.query);
        throw new RangeError('declined');
      }
    }
    const app = await bootWith(library, { providers: [Accounts] });

    const { error } = await library.transactional(async () => ({ error: errorOf(app.get(Accounts).depositAndFail()) }));
    expect(await error).toBeInstanceOf(RangeError);
    expect(await account.balance()).toBe(0);
  });
});

describe.each([
  ['nestjs-cls', nestjsCls],
  ['typeorm-transactional', typeOrmTransactional],
  ['MikroORM', mikroOrm],
  ['Sequelize 7', sequelize7],
] as const)('a transaction of %s that awaits emitAsync()', (_, open) => {
  it.each(['is locked', 'calls a service'])('is rolled back if a listener %s', async (event) => {
    const { library, events, deposit } = await start(open);
    const order = library.transactional(async () => {
      await deposit();
      await events.emitAsync(event, deposit);
    });

    await expect(order).rejects.toMatchObject(REFUSAL);
    expect(await account.balance()).toBe(0);
  });
});

describe('in MikroORM', () => {
  it('a locked listener runs inside the transaction, and a service is refused', async () => {
    const { library, events } = await start(mikroOrm);
    const work = jest.fn();

    await library.transactional(async () => {
      events.emit('is locked', work);
      events.emit('calls a service', work);
      await settle();
      expect(work).toHaveBeenCalledTimes(1);
    });
    expect(log.errors).toEqual([expect.stringContaining('inside an open transaction')]);
  });

  describe("a subscriber's hook", () => {
    class Subscriber {
      @DistributedLock('number')
      async locked(_args: unknown) {}
    }

    beforeAll(() => account.server.query('CREATE TABLE invoice (id serial PRIMARY KEY)'));

    async function startOrm() {
      const { EntitySchema, MikroORM, RequestContext } = load('@mikro-orm/postgresql');
      const id = { type: 'number', primary: true, autoincrement: true };
      const Invoice = new EntitySchema({ name: 'Invoice', properties: { id } });
      const orm = closeLater(await MikroORM.init({ clientUrl: account.server.url, entities: [Invoice] }));
      const library = { providers: [{ provide: 'orm', useValue: orm }] } as AmbientLibrary;
      const app = await bootWith(library, { providers: [Subscriber] });

      const subscribe = (hook: string, listener: (args: unknown) => unknown): void =>
        orm.em.getEventManager().registerSubscriber({ [hook]: listener });
      const save = (em: any): Promise<void> => em.persist(em.create(Invoice, {})).flush();
      const inRequest = (): Promise<void> => RequestContext.create(orm.em, () => save(orm.em));
      return { orm, subscribe, save, inRequest, subscriber: app.get(Subscriber), locks: app.get(LockService) };
    }

    it('is refused if it is locked, even in the flush() of a fork', async () => {
      const { orm, subscribe, save, subscriber } = await startOrm();
      subscribe('beforeCreate', (args) => subscriber.locked(args));

      await expect(save(orm.em.fork())).rejects.toMatchObject(REFUSAL);
      await expect(orm.em.fork().transactional(save)).rejects.toMatchObject(REFUSAL);
    });

    it('is refused if it awaits a lock', async () => {
      const { orm, subscribe, save, inRequest, locks } = await startOrm();
      subscribe('beforeCreate', () => locks.run('number', jest.fn()));

      await expect(inRequest()).rejects.toMatchObject(REFUSAL);
      await expect(orm.em.fork().transactional(save)).rejects.toMatchObject(REFUSAL);
    });

    it('may start a call that it does not await', async () => {
      const { subscribe, inRequest, locks } = await startOrm();
      let call: Promise<unknown> | undefined;
      subscribe('afterCreate', () => void (call = locks.run('number', () => 'ran')));

      await inRequest();
      expect(await call).toBe('ran');
    });

    it('may be locked if it runs after the commit', async () => {
      const { subscribe, inRequest, subscriber } = await startOrm();
      const hook = jest.fn((args) => subscriber.locked(args));
      subscribe('afterTransactionCommit', hook);
      subscribe('afterFlush', hook);

      await inRequest();
      expect(hook).toHaveBeenCalledTimes(2);
    });
  });
});

describe('with the option "transactions", a locked listener', () => {
  async function startLedger() {
    const library = await account.open(nestjsCls);

    @Injectable()
    class Ledger {
      @OnEvent('paid')
      @DistributedLock('account', { instance: 'ledger' })
      async onPaid(work: Work) {
        await work();
      }
    }

    const backend = postgresBackend({ url: account.server.url, strategy: 'transaction', ...LONG_TIMEOUT_OPTIONS });
    const ledger = LockModule.forRootAsync({
      instance: 'ledger',
      inject: [load('@nestjs-cls/transactional').TransactionHost],
      useFactory: (transactions) => ({ backend, transactions, waitTimeout: '5m' }),
    });
    const app = await bootWith(library, { imports: [ledger, EventEmitterModule.forRoot()], providers: [Ledger] });
    return { library, events: app.get(EventEmitter2), deposit: () => account.add(library.query) };
  }

  it('of emit() is not cut off by the commit', async () => {
    const { library, events, deposit } = await startLedger();
    const order = () => library.transactional(async () => events.emit('paid', deposit));

    await Promise.all(Array.from({ length: ORDERS }, order));
    await balanceOf(ORDERS);
    expect(log.errors).toEqual([]);
  });

  it('receives the events of nested methods in order', async () => {
    const { library, events } = await startLedger();
    const seen: number[] = [];
    const emit = async (position: number) => events.emit('paid', async () => seen.push(position));

    await library.transactional(async () => {
      await library.transactional(() => emit(1));
      await emit(2);
      await library.transactional(() => emit(3));
    });
    await until('all events', () => seen.length === 3);
    expect(seen).toEqual([1, 2, 3]);
  });

  it('of emitAsync() joins the transaction', async () => {
    const { library, events } = await startLedger();
    const seen: unknown[] = [];
    const note = async (): Promise<unknown> => seen.push(transactionHost().tx);

    await library.transactional(async () => {
      await note();
      await events.emitAsync('paid', note);
    });
    expect(seen).toHaveLength(2);
    expect(seen[1]).toBe(seen[0]);
  });
});
