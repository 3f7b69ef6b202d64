// A lock that would be released before the caller's transaction commits is refused. Other locks near a transaction are not.
// test/backends/sql/transactions/ tests how the transactions of real libraries are recognised.
import { Controller, Get, type NestInterceptor, Param, type Provider, UseInterceptors } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { MongoClient } from 'mongodb';
import { DistributedLock, type LockModuleOptions, LockService, OncePerTick } from 'nestlock';
import type { TestLockBackend } from 'nestlock/testing';
import { from, lastValueFrom, type Observable, of } from 'rxjs';
import { around, FakeHost, FakeTransaction } from './fake-transactions';
import { boot, errorOf, gate, get, lockModule, serve, withBackend } from './support';

const REFUSAL = { code: 'LOCK_CONFIG', message: expect.stringContaining('inside an open transaction') };
const ALLOWED = { allowInTransaction: true };
const REMEMBERED = { remember: '1h' } as const;

const host = new FakeHost();
const NewTransaction = around((call, args) => host.begin(() => call(...args)));

class Accounts {
  @DistributedLock('account')
  async deposit(..._args: unknown[]) {
    return 'ran';
  }

  @DistributedLock('account:{0}')
  async close(_id: string) {}

  @DistributedLock('account', { once: '1h' })
  async open(): Promise<string | undefined> {
    return 'ran';
  }

  @DistributedLock('account', { onBusy: 'skip' })
  async refresh(): Promise<string | undefined> {
    return 'ran';
  }

  @DistributedLock('account', { returns: 'observable' })
  watch(): Observable<string> {
    return of('ran');
  }

  @host.Transactional
  @DistributedLock('account')
  async joinTransaction() {
    return 'ran';
  }

  @NewTransaction
  @DistributedLock('account')
  async beginTransaction() {
    return 'ran';
  }

  @DistributedLock('account', ALLOWED)
  async allowed(..._args: unknown[]) {
    return 'ran';
  }

  @DistributedLock('account', { allowInTransaction: false })
  async forbidden() {}

  @DistributedLock('account', { mode: 'shared' })
  async read(..._args: unknown[]) {
    return 'ran';
  }

  @DistributedLock('account', { permits: 3 })
  async limited(..._args: unknown[]) {
    return 'ran';
  }

  @DistributedLock('account', { reentrant: true })
  async joinLock(..._args: unknown[]) {
    return 'ran';
  }

  @DistributedLock('account')
  @host.Transactional
  async aroundTransaction(work: () => Promise<unknown>) {
    return work();
  }

  @host.Transactional
  @DistributedLock('account')
  async belowTransaction(work: () => Promise<unknown>) {
    return work();
  }
}

class Mails {
  @OnEvent('placed', { suppressErrors: false })
  @DistributedLock('mail')
  async onPlaced(work: () => Promise<unknown>, _tx?: FakeTransaction) {
    return work();
  }

  @OncePerTick('digest', { period: '1h' })
  async sendDigest(work: () => Promise<unknown>) {
    return work();
  }
}

let backend: TestLockBackend;
let locks: LockService;
let accounts: Accounts;
let mails: Mails;
let emitter: EventEmitter2;

async function start(options: Omit<LockModuleOptions, 'backend'> = {}, providers: Provider[] = [host.provider]) {
  const created = withBackend({ ttl: '10m', ...options });
  const app = await boot({
    imports: [created.locks, EventEmitterModule.forRoot()],
    providers: [Accounts, Mails, ...providers],
  });

  backend = created.backend;
  locks = app.get(LockService);
  accounts = app.get(Accounts);
  mails = app.get(Mails);
  emitter = app.get(EventEmitter2);
}

const work = (): string => 'ran';

/** Each way to request a lock that ends with its critical section. */
const CALLS: [string, () => Promise<unknown>][] = [
  ['a locked method', () => accounts.deposit()],
  ['a method with "once"', () => accounts.open()],
  ["a method with onBusy: 'skip'", () => accounts.refresh()],
  ['a method that returns an Observable', () => lastValueFrom(accounts.watch())],
  ['a method whose decorator joins the transaction', () => accounts.joinTransaction()],
  ['run()', () => locks.run('account', work)],
  ['tryRun()', () => locks.tryRun('account', work).then((outcome) => outcome.ran && outcome.result)],
  ['once()', () => locks.once('account', work, REMEMBERED).then(({ result }) => result)],
];

describe("inside the caller's transaction", () => {
  beforeEach(() => start());

  it.each(CALLS)('%s is refused before the lock is requested', async (_, call) => {
    await expect(host.begin(call)).rejects.toMatchObject(REFUSAL);
    expect(backend.asked('account')).toEqual([]);
  });

  it("a method's error names the method, and has the key only as a property", async () => {
    const error = await errorOf(host.begin(() => accounts.close('ann@example.com')));

    expect(error.message).toContain('The lock of Accounts.close');
    expect(error.message).not.toContain('ann@example.com');
    expect(error.key).toBe('account:ann@example.com');
  });

  it('the error of run() has the key only as a property', async () => {
    const error = await errorOf(host.begin(() => locks.run('account:ann@example.com', work)));

    expect(error.message).not.toContain('ann@example.com');
    expect(error.key).toBe('account:ann@example.com');
  });

  it.each(['aroundTransaction', 'belowTransaction'] as const)('a second lock is refused in %s', async (method) => {
    await expect(accounts[method](() => accounts.close('7'))).rejects.toMatchObject(REFUSAL);
    await expect(accounts[method](() => locks.run('audit', work))).rejects.toMatchObject(REFUSAL);
  });

  it('a call that joins only some of its keys is refused', async () => {
    const call = accounts.aroundTransaction(() => locks.run(['account', 'audit'], work, { reentrant: true }));

    await expect(call).rejects.toMatchObject({ ...REFUSAL, key: 'audit' });
  });

  it.each<[string, () => Promise<unknown>]>([
    ['a shared lock', () => accounts.read(host.tx)],
    ['a permit', () => accounts.limited(host.tx)],
    ['a method whose decorator begins an independent transaction', () => accounts.beginTransaction()],
    ['a method with "allowInTransaction"', () => accounts.allowed(host.tx)],
    ['run() with "allowInTransaction"', () => locks.run('account', work, ALLOWED)],
  ])('%s runs', async (_, call) => {
    expect(await host.begin(call)).toBe('ran');
  });

  it('tryRun() and once() run with "allowInTransaction"', async () => {
    const tried = await host.begin(() => locks.tryRun('account', work, ALLOWED));
    const done = await host.begin(() => locks.once('account', work, { ...REMEMBERED, ...ALLOWED }));

    expect(tried).toEqual({ ran: true, result: 'ran' });
    expect(done).toEqual({ ran: true, result: 'ran' });
  });

  it('acquire() and tryAcquire() return a handle, which can outlast the commit', async () => {
    await using acquired = await host.begin(() => locks.acquire('account'));
    await using tried = await host.begin(() => locks.tryAcquire('audit'));

    expect(acquired.held).toBe(true);
    expect(tried?.held).toBe(true);
  });

  it.each(['aroundTransaction', 'belowTransaction'] as const)('a call may join the lock of %s', async (method) => {
    expect(await accounts[method](() => accounts.joinLock(host.tx))).toBe('ran');
    expect(await accounts[method](() => locks.run('account', work, { reentrant: true }))).toBe('ran');
  });
});

describe('with "allowInTransaction" on the module', () => {
  beforeEach(() => start(ALLOWED));

  it.each(CALLS)('%s runs inside a transaction', async (_, call) => {
    expect(await host.begin(call)).toBe('ran');
  });

  it('a call that sets the option to false is refused', async () => {
    await expect(host.begin(() => accounts.forbidden())).rejects.toMatchObject(REFUSAL);
  });
});

describe('after the commit', () => {
  beforeEach(() => start());

  it.each(CALLS)('%s runs in the async context of the transaction, as from a timer', async (_, call) => {
    const committed = gate();
    const { lateCall } = await host.begin(() => ({ lateCall: committed.passed.then(call) }));

    committed.open();
    expect(await lateCall).toBe('ran');
  });
});

describe.each<[string, (work: () => Promise<unknown>) => Promise<unknown>]>([
  ['a locked listener', (work) => emitter.emitAsync('placed', work).then(([result]) => result)],
  ['a job', (work) => mails.sendDigest(work)],
  ['a leader', lead],
])('%s that is started inside a transaction', (_, startWith) => {
  beforeEach(() => start());

  it('runs, and may request further locks', async () => {
    const lockTwice = async (): Promise<unknown> => [await accounts.deposit(), await locks.run('audit', work)];

    expect(await host.begin(() => startWith(lockTwice))).toEqual(['ran', 'ran']);
  });

  it('may not request a lock inside a transaction of its own', async () => {
    const lockInTransaction = (): Promise<unknown> => host.begin(() => accounts.deposit());

    await expect(host.begin(() => startWith(lockInTransaction))).rejects.toMatchObject(REFUSAL);
  });
});

/** Runs `work` as the leader, and then resigns. */
async function lead(work: () => Promise<unknown>): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers();
  const leadership = locks.lead('leader', () => work().then(resolve, reject));
  try {
    return await promise;
  } finally {
    await leadership.stop();
  }
}

it('a locked listener that receives the transaction is refused', async () => {
  await start();

  const emitted = host.begin(() => emitter.emitAsync('placed', work, host.tx));
  await expect(emitted).rejects.toMatchObject(REFUSAL);
});

describe('a route inside the transaction of an interceptor', () => {
  const transactional: NestInterceptor = {
    intercept: (_, next) => from(host.begin(() => lastValueFrom(next.handle()))),
  };
  const lockingPipe = { transform: (id: string) => locks.run('order', () => id) };

  @Controller()
  @UseInterceptors(transactional)
  class Orders {
    @Get('default')
    @DistributedLock('order')
    async byDefault() {
      return 'ran';
    }

    @Get('method')
    @DistributedLock('order', { scope: 'method' })
    async methodOnly() {
      return 'ran';
    }

    @Get('pipe/:id')
    @DistributedLock('order', { scope: 'request' })
    async withPipe(@Param('id', lockingPipe) id: string) {
      return id;
    }
  }

  async function request(path: string) {
    const { app, url } = await serve({ imports: [lockModule()], controllers: [Orders], providers: [host.provider] });
    locks = app.get(LockService);
    return get(`${url}/${path}`).answer;
  }

  it('runs, since its lock outlasts the interceptor', async () => {
    expect(await request('default')).toMatchObject({ status: 200, text: 'ran' });
  });

  it("is refused with scope: 'method'", async () => {
    expect(await request('method')).toMatchObject({ status: 500 });
  });

  it("may have a pipe that borrows the request's lock", async () => {
    expect(await request('pipe/7')).toMatchObject({ status: 200, text: '7' });
  });
});

describe('an argument', () => {
  const OPTION_NAMES = [
    ...['transaction', 'tx', 'trx', 'session', 'client', 'db', 'prisma'],
    ...['manager', 'entityManager', 'transactionManager', 'queryRunner', 'em'],
  ];

  beforeEach(() => start({}, []));

  it('that is an open transaction is refused at any position, before the lock is requested', async () => {
    await expect(accounts.deposit(new FakeTransaction())).rejects.toMatchObject(REFUSAL);
    await expect(accounts.deposit(7, null, {}, new FakeTransaction())).rejects.toMatchObject(REFUSAL);
    expect(backend.asked('account')).toEqual([]);
  });

  it.each(OPTION_NAMES)('with an open transaction in the property "%s" is refused', async (name) => {
    await expect(accounts.deposit({ [name]: new FakeTransaction() })).rejects.toMatchObject(REFUSAL);
  });

  it('that is a MongoDB session is refused only during its transaction', async () => {
    const client = new MongoClient('mongodb://unused.invalid'); // never connects, since the session sends no command
    const session = client.startSession();
    expect(await accounts.deposit({ session })).toBe('ran');

    session.startTransaction();
    await expect(accounts.deposit(session)).rejects.toMatchObject(REFUSAL);
    await expect(accounts.deposit({ session })).rejects.toMatchObject(REFUSAL);

    await session.abortTransaction();
    expect(await accounts.deposit({ session })).toBe('ran');
  });

  it.each<[string, object]>([
    ['a payment', { transaction: { id: 7, isTransaction: true }, session: { user: 7 }, manager: 'Kim' }],
    ['JSON with the members of Prisma', { $queryRawUnsafe: 1, $executeRawUnsafe: 1 }],
    ['JSON with the members of Drizzle', { tx: { $with: 1, selectDistinct: 1, rollback: 1 } }],
    ['JSON with the members of TypeORM', { query: 'a', commitTransaction: true, isTransactionActive: true }],
    ['an object with only one method of a client', { unsafe: () => undefined, savepoint: () => undefined }],
    ['an object without a prototype', Object.create(null)],
  ])('is no transaction if it is %s', async (_, value) => {
    expect(await accounts.deposit(value)).toBe('ran');
  });

  it('may be a proxy that throws', async () => {
    const fail = (): never => {
      throw new Error('There is no request.');
    };
    const throwing = new Proxy({}, { get: fail, has: fail, getOwnPropertyDescriptor: fail });
    const { proxy: revoked, revoke } = Proxy.revocable({}, {});
    revoke();

    expect(await accounts.deposit(throwing, revoked, { tx: throwing })).toBe('ran');
    await expect(accounts.deposit(throwing, new FakeTransaction())).rejects.toMatchObject(REFUSAL);
  });

  it('has none of its getters called', async () => {
    const read: string[] = [];
    const entity = {};
    for (const name of [...OPTION_NAMES, 'query', 'raw', 'fork', 'isTransaction', 'inTransaction', 'sequelize']) {
      Object.defineProperty(entity, name, { enumerable: true, get: () => read.push(name) });
    }

    await accounts.deposit(entity, Object.create(entity), { tx: entity });
    expect(read).toEqual([]);
  });
});

describe('a provider', () => {
  it("whose getter throws neither fails a call, nor hides another provider's transaction", async () => {
    class TenantDatabase {
      createQueryRunner(): void {}

      get manager(): never {
        throw new Error('This context has no tenant.');
      }
    }
    await start({}, [TenantDatabase, host.provider]);

    expect(await accounts.deposit()).toBe('ran');
    expect(await locks.run('account', work)).toBe('ran');
    await expect(host.begin(() => accounts.deposit())).rejects.toMatchObject(REFUSAL);
  });
});
