import { applyDecorators, Injectable, type Provider, Scope } from '@nestjs/common';
import { Cron, Interval } from '@nestjs/schedule';
import { DistributedLock, Leader, LockModule, memoryBackend, OncePerTick } from 'nestlock';
import { boot, errorOf, log, moduleOf, withBackend } from './support';

const once = { once: '12h' };
const DAILY = Cron('0 3 * * *');

function start(...providers: Provider[]) {
  const modules = [
    withBackend().locks,
    LockModule.forRoot({ instance: 'other', backend: memoryBackend(), prefix: 'other:' }),
  ];
  return boot({ imports: [...modules, moduleOf({ providers })], providers });
}

async function refusalOf(...providers: Provider[]): Promise<string> {
  const error = await errorOf(start(...providers));
  expect(error.code).toBe('LOCK_CONFIG');
  return error.message as string;
}

const BETWEEN_TICKS = 'Deploy the new key of a job between two ticks, because old instances ignore it. ';

const shared = (names: string, key: string, deployment = '') =>
  `${names} have the same key "${key}" with "once", so when one of them has run, the others do not. ` +
  'If the skipping is intended, or if no id reaches more than one of them, keep the keys and their records: ' +
  'replace each template with a function that returns the same key (for a Date, with toISOString()). ' +
  'Otherwise, give each a new key that names its operation. ' +
  `Work that is done can then run once more. ${deployment}` +
  'If they must not overlap, add a @DistributedLock with the old key below each. ' +
  'For the "waitTimeout", "maxHold" and "instance" of both locks, see node_modules/nestlock/docs/guide/once.md#keys-for-once.';

@Injectable()
class Reports {
  @DistributedLock('nightly-report', once)
  async sales() {}
}

it('methods with one key for "once" are refused, with their names and the key', async () => {
  class Copied {
    @DistributedLock({ key: 'nightly-report', ...once })
    async stock() {}
    @DistributedLock(['nightly-report'], once)
    async staff() {}
  }
  expect(await refusalOf(Reports, Copied)).toEqual(
    shared('Reports.sales and Copied.stock and Copied.staff', 'nightly-report'),
  );
});

it('so are keys that differ only in the names of their parameters, and subclasses that inherit the method', async () => {
  class Orders {
    @DistributedLock('order:{id}', once)
    async ship(id: string): Promise<string | undefined> {
      return id;
    }
    @DistributedLock('order:{order.id}', once)
    async bill(order: { id: string }): Promise<string | undefined> {
      return order.id;
    }
  }
  expect(await refusalOf(Orders)).toEqual(shared('Orders.ship and Orders.bill', 'order:{id}'));
  class Sales extends Reports {}
  @Injectable({ scope: Scope.REQUEST })
  class Stock extends Reports {}
  expect(await refusalOf(Sales, Stock)).toEqual(shared('Sales.sales and Stock.sales', 'nightly-report'));
});

it('subclasses that inherit a method with a key function are accepted', async () => {
  class Import {
    @DistributedLock(function (this: object) {
      return `import:${this.constructor.name}`;
    }, once)
    async run() {}
  }
  class North extends Import {}
  class South extends Import {}
  await start(North, South);
  expect(log.warnings).toEqual([]);
});

it('a job and a method with "once" are refused for one key', async () => {
  class Job {
    @DAILY
    @OncePerTick('nightly-report')
    async run() {}
  }
  expect(await refusalOf(Reports, Job)).toEqual(shared('Reports.sales and Job.run', 'nightly-report', BETWEEN_TICKS));
});

it.each<[string, unknown[], string]>([
  ['"once"', [DistributedLock('relay', once)], ''],
  ['@OncePerTick', [OncePerTick('relay'), DAILY], BETWEEN_TICKS],
  ['@Interval and a lock', [DistributedLock('relay', { onBusy: 'skip', minHold: 0 }), Interval(60_000)], BETWEEN_TICKS],
  ['@OncePerTick and a lower lock', [DistributedLock('relay'), OncePerTick('report'), DAILY], BETWEEN_TICKS],
])("a method with %s is refused for a leader's key, since it can never run", async (_, decorators, deployment) => {
  class Relay {
    @Leader('relay')
    lead() {}

    @applyDecorators(...(decorators as MethodDecorator[]))
    async report() {}
  }
  expect(await refusalOf(Relay)).toBe(
    'Relay.lead holds the lock "relay" while it is the leader, so Relay.report cannot run. ' +
      "Give Relay.report another key, so that it can run beside the leader's work. " +
      deployment +
      'The new key has no record of earlier runs.',
  );
});

it("a leader's key is accepted in another module, and for a plain lock of a method without a schedule", async () => {
  class Relay {
    @Leader('nightly-report', { instance: 'other' })
    lead() {}

    @DistributedLock('nightly-report', { instance: 'other' })
    async maintain() {}
  }
  await start(Reports, Relay);
  expect(log.warnings).toEqual([]);
});

it('one method in several providers, overrides, other set-ups, calls that join the lock of a leader, and locks without "once" are accepted', async () => {
  class Monthly extends Reports {
    @DistributedLock('nightly-report', once)
    override async sales() {
      return super.sales();
    }
  }
  class Relay {
    @Leader('relay')
    async lead() {
      await this.step();
    }
    @DistributedLock('relay', { ...once, reentrant: true })
    async step() {}
  }
  class Others {
    @DistributedLock('nightly-report', { ...once, instance: 'other' })
    async elsewhere() {}
    @DistributedLock('nightly-report')
    async always() {}
    @DistributedLock(() => 'nightly-report', once)
    async computed() {}
    @DistributedLock('{event}', once)
    async event(event: string): Promise<string | undefined> {
      return event;
    }
    @DistributedLock('{command}', once)
    async command(command: string): Promise<string | undefined> {
      return command;
    }
  }
  await start(Monthly, { provide: Reports, useClass: Monthly }, Others, Relay);
  expect(log.warnings).toEqual([]);
});
