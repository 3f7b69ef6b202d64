import { Injectable, type Provider, Scope } from '@nestjs/common';
import { DistributedLock, Leader, LockModule, memoryBackend } from 'nestlock';
import { boot, log, moduleOf, withBackend } from './support';

const once = { once: '12h' };

async function warningsOf(...providers: Provider[]): Promise<string[]> {
  log.warnings = [];
  const sets = [
    withBackend().locks,
    LockModule.forRoot({ instance: 'other', backend: memoryBackend(), prefix: 'other:' }),
  ];
  await boot({ imports: [...sets, moduleOf({ providers })], providers });
  return log.warnings;
}

const shared = (names: string, key: string) => [
  `${names} have the same key "${key}" with "once", so when one of them has run, the others do not. ` +
    'If they do the same work, move it to one method. Otherwise, give each a new key that names its operation. ' +
    'Work that is done can then run once more. If they must not overlap, add a @DistributedLock with the old key below each. ' +
    'For the "waitTimeout", "maxHold" and "instance" of both locks, see node_modules/nestlock/docs/guide/once.md#keys-for-once.',
];

@Injectable()
class Reports {
  @DistributedLock('nightly-report', once)
  async sales() {}
}

it("two methods that take each other's runs away cause one warning, which names both and their key", async () => {
  class Copied {
    @DistributedLock({ key: 'nightly-report', ...once })
    async stock() {}
    @DistributedLock(['nightly-report'], once)
    async staff() {}
  }
  expect(await warningsOf(Reports, Copied)).toEqual(
    shared('Reports.sales and Copied.stock and Copied.staff', 'nightly-report'),
  );
});

it('so do keys that differ only in the names of their parameters, and subclasses that inherit the method', async () => {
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
  expect(await warningsOf(Orders)).toEqual(shared('Orders.ship and Orders.bill', 'order:{id}'));
  class Sales extends Reports {}
  @Injectable({ scope: Scope.REQUEST })
  class Stock extends Reports {}
  expect(await warningsOf(Sales, Stock)).toEqual(shared('Sales.sales and Stock.sales', 'nightly-report'));
});

it('a method with the key of a leader causes a warning, since it can never run', async () => {
  class Relay {
    @Leader('nightly-report')
    lead() {}
  }
  expect(await warningsOf(Reports, Relay)).toEqual([
    'Relay.lead holds the lock "nightly-report" while it is the leader, so Reports.sales cannot run. ' +
      "Give Reports.sales another key, so that it can run beside the leader's work.",
  ]);
});

it('one method in several providers, overrides, other set-ups, calls that join the lock of a leader, and locks without "once" cause no warning', async () => {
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
  expect(await warningsOf(Monthly, { provide: Reports, useClass: Monthly }, Others, Relay)).toEqual([]);
});
