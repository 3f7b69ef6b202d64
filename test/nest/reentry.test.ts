import { Injectable } from '@nestjs/common';
import { OnWorkerEvent } from '@nestjs/bullmq';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, Timeout } from '@nestjs/schedule';
import { DistributedLock, LockReentryError, LockService } from 'nestlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { Observable, firstValueFrom, from, map } from 'rxjs';
import { triggerOf } from '../../lib/nest/methods/triggers';
import { POSITIONS, arrange, boot, errorOf, log, until, withBackend } from './support';

class Shipped {
  constructor(readonly id: string) {}
}

describe.each(POSITIONS)('an event that is fired in a section, with the lock decorator %s', (position) => {
  const [upper, lower] = arrange(position, DistributedLock('order:{id}'), OnEvent('shipped'));
  const [upperBusy, lowerBusy] = arrange(
    position,
    DistributedLock({ key: 'order:{id}', onBusy: 'skip' }),
    OnEvent('shipped'),
  );

  @Injectable()
  class Orders {
    readonly notes: string[] = [];
    constructor(
      private readonly emitter: EventEmitter2,
      private readonly bus: EventBus,
    ) {}

    @DistributedLock('order:{id}')
    async ship(id: string) {
      await this.joined(id);
      await sleep(5);
      this.notes.push('shipped');
    }

    @DistributedLock('order:{id}', { reentrant: true })
    async joined(id: string) {
      this.emitter.emit('shipped', id);
      this.bus.publish(new Shipped(id));
    }

    @upper
    @lower
    async bill(id: string) {
      this.notes.push(`billed ${id}`);
    }

    @upperBusy
    @lowerBusy
    async skipped(id: string) {
      this.notes.push(`not skipped ${id}`);
    }

    @DistributedLock('mail')
    @OnEvent('shipped')
    async mail(id: string) {
      await this.track(id);
    }

    @OnEvent('shipped') // this listener has no lock decorator
    async trackLater(id: string) {
      await this.track(id);
    }

    @DistributedLock('order:{id}')
    async track(id: string) {
      this.notes.push(`tracked ${id}`);
    }
  }

  @EventsHandler(Shipped)
  class ShippedHandler {
    constructor(private readonly orders: Orders) {}
    @DistributedLock('order:{0.id}')
    async handle({ id }: Shipped) {
      this.orders.notes.push(`handled ${id}`);
    }
  }

  it('is handled after the end of the section', async () => {
    const app = await boot({
      imports: [withBackend().locks, EventEmitterModule.forRoot(), CqrsModule.forRoot()],
      providers: [Orders, ShippedHandler],
    });
    const { notes } = app.get(Orders);
    await app.get(Orders).ship('7');
    await until(() => notes.length === 5);
    expect(notes[0]).toBe('shipped');
    expect(notes.sort()).toEqual(['billed 7', 'handled 7', 'shipped', 'tracked 7', 'tracked 7']);
    expect(log.errors).toEqual([]);
  });
});

it.each<[string, MethodDecorator]>([
  ['@OnEvent', OnEvent('event')],
  ['@Cron', Cron('* * * * *')],
  ['@Interval', Interval(1)],
  ['@Timeout', Timeout(1)],
  ['@OnWorkerEvent', OnWorkerEvent('progress')],
])('methods with %s are recognised as called by Nest itself', (_, decorator) => {
  class Jobs {
    @decorator
    async work() {}
    async other() {}
  }
  const jobs = new Jobs();
  jest.spyOn(jobs, 'work');
  expect(triggerOf(jobs, 'work')).not.toBe('none');
  expect(triggerOf(jobs, 'other')).toBe('none');
});

describe('super.method() of a locked override', () => {
  class Base {
    constructor(readonly locks: LockService) {}

    @DistributedLock(['import', 'base'])
    async run(again = false): Promise<unknown> {
      return again ? this.run() : this.locks.current()?.keys;
    }

    @DistributedLock('import')
    stream(): Observable<unknown> {
      return from([this.locks.current()?.keys]);
    }

    @DistributedLock('import', { instance: 'ledger' })
    async elsewhere(): Promise<string> {
      return 'base';
    }
  }

  class Middle extends Base {
    @DistributedLock('import')
    override async run(again = false): Promise<unknown> {
      return [await super.run(again), await super.run()];
    }
  }

  @Injectable()
  class Leaf extends Middle {
    constructor(locks: LockService) {
      super(locks);
    }

    @DistributedLock('import')
    override async run(again = false): Promise<unknown> {
      return this.locks.run('leaf', () => super.run(again));
    }

    @DistributedLock('import')
    override stream(): Observable<unknown> {
      return super.stream().pipe(map((keys) => [keys]));
    }

    @DistributedLock('import')
    override async elsewhere(): Promise<string> {
      return `child of ${await super.elsewhere()}`;
    }

    @DistributedLock('import')
    async other(): Promise<unknown> {
      return super.run();
    }
  }

  it('joins the lock of the override, and acquires the keys that this does not hold', async () => {
    const { backend, locks } = withBackend();
    const ledger = withBackend({ instance: 'ledger' });
    const leaf = (await boot({ imports: [locks, ledger.locks], providers: [Leaf] })).get(Leaf);
    const keys = ['base', 'import'];
    expect(await leaf.run()).toEqual([keys, keys]);
    expect(backend.acquired('import')).toHaveLength(1);
    expect(await firstValueFrom(leaf.stream())).toEqual([['import']]);
    expect(await leaf.elsewhere()).toBe('child of base');
    expect(ledger.backend.acquired('import')).toHaveLength(1);
  });

  it('is refused from another method, as is a method that calls itself', async () => {
    const { locks } = withBackend();
    const ledger = withBackend({ instance: 'ledger' });
    const leaf = (await boot({ imports: [locks, ledger.locks], providers: [Leaf] })).get(Leaf);
    expect(await errorOf(leaf.run(true))).toBeInstanceOf(LockReentryError);
    expect(await errorOf(leaf.other())).toBeInstanceOf(LockReentryError);
  });
});

it('a call of the overridden method on another instance is refused', async () => {
  class Parent {
    @DistributedLock('k')
    async run(other?: Parent): Promise<void> {
      await other?.run();
    }
  }
  class Child extends Parent {
    @DistributedLock('k')
    override async run(other?: Parent): Promise<void> {
      await other?.run();
    }
  }
  const app = await boot({ imports: [withBackend().locks], providers: [Parent, Child] });
  expect(await errorOf(app.get(Child).run(app.get(Parent)))).toBeInstanceOf(LockReentryError);
});

it('a lazy query that a method returns runs inside of its section', async () => {
  @Injectable()
  class Accounts {
    constructor(private readonly locks: LockService) {}
    @DistributedLock('account')
    read(): Promise<unknown> {
      const start = async () => this.locks.current()?.keys;
      return { then: (...args: []) => start().then(...args) } as Promise<unknown>;
    }
  }
  const app = await boot({ imports: [withBackend().locks], providers: [Accounts] });
  expect(await app.get(Accounts).read()).toEqual(['account']);
});

/** Hides the awaiting caller from V8's async stack trace, like `@Transactional()` of `typeorm-transactional`. */
function Wrapped(): MethodDecorator {
  return (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return new Promise((resolve, reject) => {
        method.apply(this, args).then((value) => resolve(value), reject);
      });
    };
  };
}

test('a locked method that waits for itself is told so at once, though another decorator hides that it awaits the call', async () => {
  @Injectable()
  class Orders {
    @DistributedLock('order:{id}')
    @Wrapped()
    async ship(id: string): Promise<string> {
      await sleep(1);
      const printed = await this.print(id);
      return printed;
    }

    @DistributedLock('order:{id}', { waitTimeout: Infinity })
    async print(id: string): Promise<string> {
      return id;
    }
  }
  const app = await boot({ imports: [withBackend().locks], providers: [Orders] });
  expect(await errorOf(app.get(Orders).ship('7'))).toBeInstanceOf(LockReentryError);
});
