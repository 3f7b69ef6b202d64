// The decorators call the core directly, unless a test has replaced a public method of the service.
import { Controller, Get, Injectable, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { DistributedLock, Leader, type Lock, LockModule, LockService, memoryBackend } from 'nestlock';
import type { LockKey, RunOptions } from 'nestlock';
import { attachLocks } from 'nestlock/testing';
import { tap } from 'rxjs';
import { DAILY, fleet, HOUR, outcomes } from './job-fleet';
import { boot, gate, serve } from './support';

afterEach(() => jest.restoreAllMocks());

class Orders {
  shipments = 0;

  @DistributedLock('ship:{0}', { once: '1h' })
  async ship(_id: number): Promise<void> {
    this.shipments++;
  }
}

describe('a spy on run()', () => {
  it.each<[string, (locks: LockService) => LockService]>([
    ['the service', (locks) => locks],
    ['its prototype', () => LockService.prototype],
  ])("of %s sees a route's call, whose lock still outlasts the interceptors", async (_, targetOf) => {
    jest.useRealTimers();
    let lock: Lock | undefined;
    let wasHeldAfterHandler: boolean | undefined;
    const interceptor: NestInterceptor = {
      intercept: (_context, next) => next.handle().pipe(tap(() => (wasHeldAfterHandler = lock!.held))),
    };

    @Controller()
    class Reports {
      constructor(private readonly locks: LockService) {}

      @Get()
      @UseInterceptors(interceptor)
      @DistributedLock('report', { ttl: '1m' })
      async create(): Promise<void> {
        lock = this.locks.current();
      }
    }

    const imports = [LockModule.forRoot({ backend: memoryBackend() })];
    const { app, url } = await serve({ imports, controllers: [Reports] });
    const run = jest.spyOn(targetOf(app.get(LockService)), 'run');

    await fetch(url);

    expect(run.mock.calls).toEqual([['report', expect.any(Function), expect.objectContaining({ ttl: '1m' })]]);
    expect(wasHeldAfterHandler).toBe(true);
  });

  it('can fail a method with "once", tryRun() and once()', async () => {
    const locks = new LockService({ backend: memoryBackend() });
    const orders = attachLocks(new Orders(), locks);
    const error = new Error('from the spy');
    jest.spyOn(locks, 'run').mockRejectedValue(error);

    await expect(orders.ship(7)).rejects.toBe(error);
    await expect(locks.tryRun('k', () => 1)).rejects.toBe(error);
    await expect(locks.once('k', () => 1, { remember: '1h' })).rejects.toBe(error);
    expect(orders.shipments).toBe(0);
  });
});

it.each<[string, (fn: object) => object]>([
  ['a Proxy', (fn) => new Proxy(fn, {})],
  ['a copy', (fn) => Object.assign((lock: Lock) => (fn as (lock: Lock) => unknown)(lock), fn)],
])('a subclass may pass on %s of the function, and an override still calls super under its lock', async (_, wrap) => {
  class Wrapping extends LockService {
    override run<T>(key: LockKey, fn: (lock: Lock) => T | PromiseLike<T>, options?: RunOptions): Promise<T> {
      return super.run(key, wrap(fn) as typeof fn, options);
    }
  }
  class Base {
    @DistributedLock('count', { waitTimeout: 0 })
    async count(): Promise<number> {
      return 1;
    }
  }
  class Derived extends Base {
    @DistributedLock('count', { waitTimeout: 0 })
    override async count(): Promise<number> {
      return (await super.count()) + 1;
    }
  }

  const counter = attachLocks(new Derived(), new Wrapping({ backend: memoryBackend() }));

  expect(await counter.count()).toBe(2);
});

it("a subclass may change a decorator's options for each call", async () => {
  let tenant = 'first';
  class Labelling extends LockService {
    override run<T>(key: LockKey, fn: (lock: Lock) => T | PromiseLike<T>, options: RunOptions = {}): Promise<T> {
      return super.run(key, fn, Object.assign(options, { label: tenant }));
    }
  }
  const locks = new Labelling({ backend: memoryBackend() });
  class Reports {
    @DistributedLock('report')
    async holder(): Promise<string | undefined> {
      const holder = await locks.whoHolds('report');
      return holder?.label;
    }
  }
  const reports = attachLocks(new Reports(), locks);

  expect(await reports.holder()).toBe('first');
  tenant = 'second';
  expect(await reports.holder()).toBe('second');
});

it('a mock may be a Proxy that puts the names of its properties into strings', async () => {
  const mock = new Proxy({} as LockService, {
    get: (_, name: string) => jest.fn().mockName(`LockService.${name}`).mockResolvedValue({ ran: true }),
  });
  const orders = attachLocks(new Orders(), mock);

  await expect(orders.ship(7)).resolves.toBeUndefined();
});

describe('a spy on once()', () => {
  it('sees the key and the period of a method with "once"', async () => {
    const locks = new LockService({ backend: memoryBackend() });
    const orders = attachLocks(new Orders(), locks);
    const once = jest.spyOn(locks, 'once');

    await orders.ship(7);
    await orders.ship(7);

    expect(once).toHaveBeenCalledTimes(2);
    expect(once).toHaveBeenCalledWith('ship:7', expect.any(Function), expect.objectContaining({ remember: HOUR }));
    expect(orders.shipments).toBe(1);
  });

  it("leaves a job's call a tick, which runs on one instance and is reported", async () => {
    const once = jest.spyOn(LockService.prototype, 'once');
    const { instances, runs } = fleet(DAILY);
    const [first, second] = await instances();

    await first.at(0);
    await second.at(10);

    expect(once).toHaveBeenCalledTimes(2);
    expect(runs).toEqual([0]);
    expect(outcomes()).toEqual(['skipped', 'succeeded']);
  });
});

it('a spy on lead() sees the election of @Leader', async () => {
  const elected = gate();

  @Injectable()
  class Relay {
    @Leader('relay')
    async relay(): Promise<void> {
      elected.open();
    }
  }

  const lead = jest.spyOn(LockService.prototype, 'lead');
  await boot({ imports: [LockModule.forRoot({ backend: memoryBackend() })], providers: [Relay] });
  await elected.passed;

  expect(lead.mock.calls).toEqual([['relay', expect.any(Function), {}]]);
});
