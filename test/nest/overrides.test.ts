import { Injectable, type Provider, Scope } from '@nestjs/common';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLock, type DistributedLockOptions, LockConfigError, OncePerTick } from 'nestlock';
import { boot, closeLater, errorOf, log, until, withBackend } from './support';

class Base {
  @DistributedLock('base')
  async work(): Promise<string> {
    return 'base';
  }

  async free() {}
}

/** Boots an application with two lock modules. Returns the mistakes that fail the boot. */
async function mistakesOf(...providers: Provider[]): Promise<string[]> {
  try {
    await boot({ imports: [withBackend().locks, withBackend({ instance: 'other' }).locks], providers });
  } catch (error) {
    if (!(error instanceof LockConfigError)) throw error;
    return error.message.replace(/^Found .*\n|^\d+\. /gm, '').split('\n');
  }
  expect(log.warnings).toEqual([]);
  return [];
}

const text = (child: string, base: string) =>
  `${child}.work overrides the locked ${base}.work but is not locked itself. ` +
  'Give it the same lock decorators, with the same keys and options. ' +
  'If it calls "super", omit "once": that call joins the lock, and keeps its own "once". ' +
  'Any other call that it awaits under the same key then needs "reentrant: true".';

it('an override without a lock fails the boot, and is reported once', async () => {
  class Child extends Base {
    override async work() {
      return 'child';
    }
  }
  expect(await mistakesOf(Child, { provide: 'second', useClass: Child })).toEqual([text('Child', 'Base')]);
});

it('overrides in request-scoped and ready-made providers fail the boot as well', async () => {
  @Injectable({ scope: Scope.REQUEST })
  class Scoped extends Base {
    override async work() {
      return 'scoped';
    }
  }
  class Made extends Base {
    override async work() {
      return 'made';
    }
  }
  const mistakes = await mistakesOf(Scoped, { provide: Made, useFactory: () => new Made() });
  expect(mistakes.sort()).toEqual([text('Made', 'Base'), text('Scoped', 'Base')]);
});

it('locked overrides, inherited methods and overrides of unlocked methods are accepted', async () => {
  class Inherits extends Base {
    override async free() {}
  }
  class Locked extends Base {
    @DistributedLock('locked')
    override async work() {
      return super.work();
    }
  }
  expect(await mistakesOf(Base, Inherits, Locked)).toEqual([]);
});

it('the error names the nearest locked method, once', async () => {
  class Middle extends Base {
    @DistributedLock('middle')
    override async work() {
      return 'middle';
    }
  }
  class Leaf extends Middle {
    override async work() {
      return 'leaf';
    }
  }
  expect(await mistakesOf(Leaf)).toEqual([text('Leaf', 'Middle')]);
});

it('an override in a class with locks of two modules is reported once', async () => {
  class Two extends Base {
    @DistributedLock('other', { instance: 'other' })
    async another() {}
  }
  class Child extends Two {
    override async work() {
      return 'child';
    }
  }
  expect(await mistakesOf(Child)).toEqual([text('Child', 'Base')]);
});

it('a locked override behind another decorator is accepted', async () => {
  const Wrap: MethodDecorator = (_target, _property, descriptor: any) => {
    const inner = descriptor.value as () => unknown;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return Reflect.apply(inner, this, args) as unknown;
    };
  };
  class Wrapped extends Base {
    @Wrap
    @DistributedLock('wrapped')
    override async work() {
      return 'wrapped';
    }
  }
  expect(await mistakesOf(Wrapped)).toEqual([]);
});

it('the error names the class that has the override, not the class that inherits it', async () => {
  class Middle extends Base {
    override async work() {
      return 'middle';
    }
  }
  class Leaf extends Middle {}
  expect(await mistakesOf(Leaf)).toEqual([text('Middle', 'Base')]);
});

it("a fake that overrides a locked method is accepted in Nest's testing module", async () => {
  class Fake extends Base {
    override async work() {
      return 'fake';
    }
  }
  const builder = Test.createTestingModule({ imports: [withBackend().locks], providers: [Base] });
  const module = await builder.overrideProvider(Base).useClass(Fake).setLogger(log).compile();
  closeLater(await module.init());

  expect(await module.get(Base).work()).toBe('fake');
  expect(log.warnings).toEqual([]);
});

it('a tracing wrapper around an inherited method is accepted, and its calls are locked', async () => {
  class Traced extends Base {}
  const inherited = Traced.prototype.work;
  function wrapper(this: Base) {
    return inherited.call(this);
  }
  for (const key of Reflect.getMetadataKeys(inherited)) {
    Reflect.defineMetadata(key, Reflect.getMetadata(key, inherited), wrapper);
  }
  Traced.prototype.work = wrapper;

  const { backend, locks } = withBackend();
  const app = await boot({ imports: [locks], providers: [Traced] });
  expect(await app.get(Traced).work()).toBe('base');
  expect(backend.acquired('base')).toHaveLength(1);
  expect(log.warnings).toEqual([]);
});

describe('super.method() of a method with "once"', () => {
  type Key = string | ((id: number) => string);

  /** Boots a base class with `once` on `order:{id}`, and a subclass whose override has the given lock. */
  async function bootWith(key: Key, options: DistributedLockOptions) {
    const runs: string[] = [];
    class Orders {
      @DistributedLock('order:{id}', { once: '1d' })
      async ship(id: number): Promise<void> {
        runs.push(`base ${id}`);
        if (id < 0) throw new RangeError('unknown order');
      }
    }
    class Express extends Orders {
      @DistributedLock(key as string, options)
      override async ship(id: number, baseId = id): Promise<void> {
        runs.push(`override ${id}`);
        await super.ship(baseId);
      }
    }
    const imports = [withBackend().locks, withBackend({ instance: 'other' }).locks];
    const app = await boot({ imports, providers: [Orders, Express] });
    return { runs, orders: app.get(Orders), express: app.get(Express) };
  }

  const OVERRIDES: [string, string, DistributedLockOptions][] = [
    ['"once" with another key', 'express:{id}', { once: '1d' }],
    ['"once" with the same key in another module', 'order:{id}', { once: '1d', instance: 'other' }],
    ['the same key without "once"', 'order:{id}', {}],
    ['another key without "once"', 'express:{id}', {}],
  ];

  it.each(OVERRIDES)('skips work that is done, if the override has %s', async (_, key, options) => {
    const { runs, orders, express } = await bootWith(key, options);
    await orders.ship(7);
    await express.ship(7);
    expect(runs).toEqual(['base 7', 'override 7']);
  });

  it.each(OVERRIDES)('records its work, if the override has %s', async (_, key, options) => {
    const { runs, orders, express } = await bootWith(key, options);
    await express.ship(7);
    await orders.ship(7);
    expect(runs).toEqual(['override 7', 'base 7']);
  });

  it.each(OVERRIDES)('does not record a failure, if the override has %s', async (_, key, options) => {
    const { runs, orders, express } = await bootWith(key, options);
    expect(await errorOf(express.ship(-1))).toBeInstanceOf(RangeError);
    expect(await errorOf(orders.ship(-1))).toBeInstanceOf(RangeError);
    expect(runs).toEqual(['override -1', 'base -1', 'base -1']);
  });

  it('runs once for concurrent calls of an override without "once"', async () => {
    const { runs, express } = await bootWith('order:{id}', {});
    await Promise.all([express.ship(7), express.ship(7)]);
    expect(runs).toEqual(['override 7', 'base 7', 'override 7']);
  });

  it('keeps its "once" if the override records the same kind of key for another id', async () => {
    const { runs, express } = await bootWith((id) => `order:${id}`, { once: '1d' });
    await express.ship(1, 7);
    await express.ship(2, 7);
    expect(runs).toEqual(['override 1', 'base 7', 'override 2']);
  });

  it('leaves the record to an override with "once" and the same key, which can still fail', async () => {
    const runs: string[] = [];
    class Orders {
      @DistributedLock('order:{id}', { once: '1d' })
      async ship(id: number): Promise<void> {
        runs.push(`base ${id}`);
      }
    }
    class Express extends Orders {
      @DistributedLock('order:{id}', { once: '1d' })
      override async ship(id: number): Promise<void> {
        await super.ship(id);
        if (runs.length === 1) throw new RangeError('the first time');
      }
    }
    const express = (await boot({ imports: [withBackend().locks], providers: [Express] })).get(Express);

    expect(await errorOf(express.ship(7))).toBeInstanceOf(RangeError);
    await express.ship(7);
    await express.ship(7);
    expect(runs).toEqual(['base 7', 'base 7']);
  });
});

describe('an override that follows the error, and omits "once"', () => {
  type Attempt = 'returns early' | 'catches an error' | 'succeeds';

  class Orders {
    readonly runs: string[] = [];

    @DistributedLock('order', { once: '1d' })
    async ship(attempt: Attempt): Promise<void> {
      if (attempt === 'catches an error') throw new RangeError('no courier');
      this.runs.push('shipped');
    }

    @DistributedLock('order', { reentrant: true })
    async notify(): Promise<void> {
      this.runs.push('notified');
    }
  }

  class Express extends Orders {
    @DistributedLock('order')
    override async ship(attempt: Attempt): Promise<void> {
      if (attempt === 'returns early') return;
      try {
        await super.ship(attempt);
      } catch (error) {
        if (!(error instanceof RangeError)) throw error;
        return;
      }
      await this.notify();
    }
  }

  it.each(['returns early', 'catches an error'] as const)('records no success if it %s', async (attempt) => {
    const app = await boot({ imports: [withBackend().locks], providers: [Orders, Express] });
    const express = app.get(Express);
    await express.ship(attempt);
    expect(express.runs).toEqual([]);

    await express.ship('succeeds');
    await express.ship('succeeds');
    expect(express.runs).toEqual(['shipped', 'notified', 'notified']);
  });
});

describe('an override of a job that has a lower lock', () => {
  const SCHEDULE = '* * * * * *';

  class Index {
    readonly runs: string[] = [];

    @Cron(SCHEDULE, { name: 'rebuild' })
    @OncePerTick('rebuild')
    @DistributedLock('index')
    async rebuild(): Promise<void> {
      this.runs.push('base');
    }
  }

  const imports = () => [withBackend().locks, ScheduleModule.forRoot()];

  it('gets the advice for jobs', async () => {
    class Logged extends Index {
      override async rebuild(): Promise<void> {}
    }
    expect(await mistakesOf(Logged)).toContainEqual(
      expect.stringContaining('It then takes the tick even if it returns early'),
    );
  });

  it('runs "super" under the same decorators', async () => {
    class Logged extends Index {
      @Cron(SCHEDULE, { name: 'rebuild' })
      @OncePerTick('rebuild')
      @DistributedLock('index')
      override async rebuild(): Promise<void> {
        await super.rebuild();
        this.runs.push('override');
      }
    }
    const { runs } = (await boot({ imports: imports(), providers: [Logged] })).get(Logged);

    await until(() => runs.includes('override'));
    expect(runs.slice(0, 2)).toEqual(['base', 'override']);
  });

  it('disables the job with @DistributedLock instead of @OncePerTick', async () => {
    class Disabled extends Index {
      @DistributedLock('rebuild')
      @DistributedLock('index')
      override async rebuild(): Promise<void> {}
    }
    const app = await boot({ imports: imports(), providers: [Disabled] });
    expect(app.get(SchedulerRegistry).getCronJobs().size).toBe(0);
  });
});
