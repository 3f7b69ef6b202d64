import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  DistributedLock,
  Leader,
  LockConfigError,
  LockLostError,
  LockModule,
  LockService,
  LockTimeoutError,
  LockUnavailableError,
  getLockBackendToken,
  getLockServiceToken,
  memoryBackend,
} from 'nestlock';
import type { LockTestingModuleOptions } from 'nestlock/testing';
import { FakeClock, LockTestingModule, TestLockBackend, attachLocks, faultyBackend } from 'nestlock/testing';
import { SpyBackend, closeLater, errorOf, gate, log, moduleOf, settle, until } from './support';

@Injectable()
class Tickets {
  constructor(private readonly locks?: LockService) {}
  readonly entered: string[] = [];

  @DistributedLock('event:{id}', { waitTimeout: '10m' })
  async reserve(id: string, until?: Promise<void>) {
    this.entered.push(id);
    await until;
    return this.locks?.current()?.held;
  }
}

async function compile(options?: LockTestingModuleOptions) {
  const module = await Test.createTestingModule({ imports: [LockTestingModule.forRoot(options)], providers: [Tickets] })
    .setLogger(log)
    .compile();
  closeLater(await module.init());
  return { tickets: module.get(Tickets), backend: module.get(TestLockBackend), locks: module.get(LockService), module };
}

it('LockTestingModule needs no server, and logs no warning', async () => {
  const { tickets, backend } = await compile();
  expect(await tickets.reserve('7')).toBe(true);
  expect(backend.acquired('event:7')).toHaveLength(1);
  expect(log.warnings).toEqual([]);
});

it('a mock of LockService needs only run()', async () => {
  const run = jest.fn((_key: string, body: () => unknown) => body());
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: new SpyBackend() })],
    providers: [{ provide: Tickets, useFactory: () => new Tickets() }],
  })
    .overrideProvider(LockService)
    .useValue({ run })
    .compile();
  const app = await module.createNestApplication().init();
  const tickets = app.get(Tickets);
  await tickets.reserve('7');
  expect(tickets.entered).toEqual(['7']);
  expect(run).toHaveBeenCalledWith('event:7', expect.any(Function), expect.anything());
  await app.close();
});

describe('a mock of LockService in the providers, without LockModule', () => {
  const mockOf = () => ({ run: jest.fn((_key: string, body: () => unknown) => body()), current: () => undefined });
  const compileWith = (useValue: object) =>
    Test.createTestingModule({ providers: [Tickets, { provide: LockService, useValue }] }).compile();

  it('runs the locked methods of its own module', async () => {
    const [first, second] = [mockOf(), mockOf()];
    const modules = [await compileWith(first), await compileWith(second)];
    await modules[0]!.get(Tickets).reserve('7');
    await modules[1]!.get(Tickets).reserve('8');
    expect([first, second].map(({ run }) => run.mock.calls.map(([key]) => key))).toEqual([['event:7'], ['event:8']]);
  });

  it('lets the application start', async () => {
    const module = await (await compileWith(mockOf())).init();
    await module.get(Tickets).reserve('7');
    expect(module.get(Tickets).entered).toEqual(['7']);
    await module.close();
  });

  it('is not enough without run()', async () => {
    const module = await compileWith({ acquire: jest.fn() });
    await expect(module.init()).rejects.toThrow('import LockModule.forRoot() in the root module');
  });

  it('is not enough for @Leader, which would silently never run', async () => {
    @Injectable()
    class Relay {
      @Leader('relay')
      async relay() {}
    }
    const providers = [Relay, { provide: LockService, useValue: mockOf() }];
    const module = await Test.createTestingModule({ providers }).compile();
    await expect(module.init()).rejects.toThrow('Relay.relay needs it');
  });

  it('works for a named module, by its token', async () => {
    @Injectable()
    class Ledger {
      @DistributedLock('ledger', { instance: 'ledger' })
      async post() {}
    }
    const useValue = mockOf();
    const providers = [Ledger, { provide: getLockServiceToken('ledger'), useValue }];
    await (await Test.createTestingModule({ providers }).compile()).get(Ledger).post();
    expect(useValue.run).toHaveBeenCalledWith('ledger', expect.any(Function), expect.anything());
  });
});

it('TestLockBackend can hold a lock elsewhere, in the time of a fake clock', async () => {
  const clock = new FakeClock();
  const { tickets, backend } = await compile({ clock });
  const letGo = await backend.holdElsewhere('event:7');
  const busy = errorOf(tickets.reserve('7'));
  await clock.advance(600_000);
  expect(await busy).toBeInstanceOf(LockTimeoutError);
  const waiting = tickets.reserve('7');
  await clock.advance(599_999);
  expect(tickets.entered).toEqual([]);
  await letGo();
  expect(await waiting).toBe(true);
});

it('TestLockBackend can lose a lock while the work runs', async () => {
  const { tickets, backend } = await compile();
  const work = gate();
  const lost = errorOf(tickets.reserve('7', work.passed));
  await until(() => tickets.entered.length === 1);
  backend.lose('event:7');
  work.open();
  const error = await lost;
  expect(error).toBeInstanceOf(LockLostError);
  expect(error).toMatchObject({ reason: 'stolen', result: false });
});

it('TestLockBackend can end the ttl while the work runs', async () => {
  const { tickets, backend } = await compile({ clock: new FakeClock() });
  const work = gate();
  const slow = errorOf(tickets.reserve('7', work.passed));
  await settle();
  backend.expire('event:7');
  expect(await tickets.reserve('8')).toBe(true);
  await backend.holdElsewhere('event:7'); // another process can acquire the expired lock
  work.open();
  expect(await slow).toBeInstanceOf(LockLostError);
});

it('TestLockBackend can go down and come up again', async () => {
  const { tickets, backend } = await compile();
  backend.goDown();
  expect(await errorOf(tickets.reserve('7'))).toBeInstanceOf(LockUnavailableError);
  backend.comeUp();
  expect(await tickets.reserve('7')).toBe(true);
});

it('LockTestingModule accepts the options of LockModule', async () => {
  const { backend, locks } = await compile({ prefix: 'mine:', ttl: '5m' });
  await locks.run('k', async () => undefined);
  expect(backend.acquired('k')[0]).toMatchObject({ key: 'mine:k', ttl: 300_000 });
  expect(() => LockTestingModule.forRoot({ ttl: 1 })).toThrow('Expected "ttl" to be');
});

it('LockTestingModule can be used beside named set-ups, and be re-exported', async () => {
  const Shared = moduleOf({
    imports: [LockTestingModule.forRoot({ isGlobal: false })],
    exports: [LockTestingModule],
  });
  const module = await Test.createTestingModule({
    imports: [Shared, LockTestingModule.forRoot({ instance: 'ledger' })],
    providers: [Tickets],
  }).compile();
  closeLater(await module.init());
  expect(await module.get(Tickets).reserve('7')).toBe(true);
  expect(module.get(getLockBackendToken('ledger'), { strict: false })).toBeInstanceOf(TestLockBackend);
});

it('TestLockBackend can replace the backend of a whole application', async () => {
  const real = new SpyBackend();
  const AppModule = moduleOf({ imports: [LockModule.forRoot({ backend: real })], providers: [Tickets] });
  const backend = new TestLockBackend();
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(getLockBackendToken())
    .useValue(backend)
    .compile();
  closeLater(await module.init());
  await module.get(Tickets).reserve('7');
  expect(backend.acquired('event:7')).toHaveLength(1);
  expect([real.opened, real.claims.length]).toEqual([0, 0]);
});

describe('attachLocks', () => {
  it('accepts a mock that has only run()', async () => {
    const keys: unknown[] = [];
    const tickets = attachLocks(new Tickets(), {
      run: async (key: unknown, body: any) => (keys.push(key), body(undefined)),
    });
    expect(await tickets.reserve('7')).toBeUndefined();
    expect(keys).toEqual(['event:7']);
    const busy = attachLocks(new Tickets(), { run: () => Promise.reject(new LockTimeoutError('k', { waited: 0 })) });
    expect(await errorOf(busy.reserve('7'))).toBeInstanceOf(LockTimeoutError);
    expect(busy.entered).toEqual([]);
  });

  it('accepts a LockService, for a named set-up as well', async () => {
    class Ledger {
      @DistributedLock('book', { instance: 'ledger' })
      async book() {
        return 'booked';
      }
    }
    const backend = new TestLockBackend();
    const ledger = attachLocks(new Ledger(), new LockService({ backend }), 'ledger');
    expect(await ledger.book()).toBe('booked');
    expect(backend.acquired('book')).toHaveLength(1);
    expect((await errorOf(attachLocks(new Ledger(), new LockService({ backend })).book())).code).toBe('LOCK_NOT_READY');
  });
});

it.each<[string, () => unknown, RegExp]>([
  ['a class as clock', () => new TestLockBackend({ clock: FakeClock as never }), /"clock" to be a clock, such as new/],
  ['a clock as options', () => LockTestingModule.forRoot(new FakeClock() as never), /got an instance of FakeClock/],
  ['a misspelt option', () => LockTestingModule.forRoot({ clok: 1 } as never), /Did you mean "clock"\?/],
  ['a misspelt fault', () => faultyBackend(memoryBackend(), { aquire: {} } as never), /Did you mean "acquire"\?/],
  ['a class instead of its instance', () => attachLocks(Tickets, { run: jest.fn() }), /such as new TicketService\(\)/],
  [
    'a backend instead of locks',
    () => attachLocks({}, memoryBackend() as never),
    /Expected "locks" to be a LockService/,
  ],
  ['no options of memoryBackend', () => memoryBackend('redis://cache' as never), /to be an object, got "redis:\/\/…"/],
])('%s is refused', (_, act, message) => {
  expect(act).toThrow(LockConfigError);
  expect(act).toThrow(message);
});

it('times can be texts in tests, too', async () => {
  const clock = new FakeClock(0);
  const backend = new TestLockBackend({ clock });
  await backend.holdElsewhere('event:7', { ttl: '30s' as never });
  await clock.advance('29s' as never);
  expect((await backend.inspect('nestlock:event:7')).holders).toHaveLength(1);
  clock.stall('2s' as never);
  expect(clock.now()).toBe(31_000);
  expect((await backend.inspect('nestlock:event:7')).holders).toHaveLength(0);
});
