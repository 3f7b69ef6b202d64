import { Controller, Get, Injectable, type Provider } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import type { DistributedLockOptions, LockBackend } from 'nestlock';
import { DistributedLock, Leader, LockConfigError, memoryBackend } from 'nestlock';
import { boot, errorOf, lockModule, log, moduleOf, settle } from './support';

/** Returns a memory backend that declares the given features. */
function backendWith(features: Partial<LockBackend>): LockBackend {
  return Object.assign(memoryBackend(), features);
}

describe('the error of the startup', () => {
  class Orders {
    @DistributedLock('order')
    async ship() {}
  }

  class ExpressOrders extends Orders {
    override async ship() {}
  }

  class Webhooks {
    @DistributedLock('event:{id}', { once: '1d' })
    async paid(id: string) {
      void id;
    }

    @DistributedLock('event:{id}', { once: '1d' })
    async refunded(id: string) {
      void id;
    }
  }

  class Reports {
    @Cron('0 3 * * *')
    @DistributedLock('report')
    async send() {}
  }

  @Controller()
  class Accounts {
    @Get()
    @DistributedLock('account', { scope: 'request', minHold: '1s' })
    async read() {}
  }

  class Relay {
    @Leader('relay')
    async run() {}
  }

  it('lists all mistakes, each once and with its class and method', async () => {
    const locks = lockModule({ backend: backendWith({ transactional: true }) });
    const providers = [ExpressOrders, Webhooks, Reports, Relay];
    const feature = moduleOf({ providers, controllers: [Accounts] });
    const error = await errorOf(boot({ imports: [locks, feature], providers }));

    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message.split('\n')).toEqual([
      'Found 6 mistakes in the lock decorators:',
      expect.stringMatching(/^1\. ExpressOrders.ship overrides the locked Orders.ship /),
      expect.stringMatching(/^2\. Webhooks.paid and Webhooks.refunded have the same key /),
      expect.stringMatching(/^3\. @Leader on Relay.run cannot be used /),
      expect.stringMatching(/^4\. Reports.send is scheduled, /),
      expect.stringMatching(/^5\. Accounts.read cannot have scope: 'request'/),
      expect.stringMatching(/^6\. Accounts.read cannot run: "minHold" /),
    ]);
  });

  it('lists the mistakes in the stack trace too, which Nest logs', async () => {
    const error = await errorOf(boot({ imports: [lockModule()], providers: [ExpressOrders, Reports] }));
    expect(error.message).toMatch(/^Found 2 mistakes/);
    expect(error.stack).toContain(error.message);
  });

  it('has no list for a single mistake', async () => {
    const error = await errorOf(boot({ imports: [lockModule()], providers: [Orders, ExpressOrders] }));
    expect(error.message).toMatch(/^ExpressOrders.ship overrides [^\n]+$/);
  });

  it('is thrown before a leader starts', async () => {
    const run = jest.fn();
    class Poller {
      @Leader('poller')
      async run() {
        run();
      }
    }
    await errorOf(boot({ imports: [lockModule()], providers: [Poller, ExpressOrders] }));
    await settle();
    expect(run).not.toHaveBeenCalled();
  });
});

describe('an option that needs a feature of the backend', () => {
  function serviceWith(options: DistributedLockOptions): Provider {
    @Injectable()
    class Orders {
      @DistributedLock('order', options)
      async ship() {}
    }
    return Orders;
  }

  const UNSUPPORTED: [DistributedLockOptions, Partial<LockBackend>, string][] = [
    [{ once: '1d' }, { remember: undefined }, 'The option "once" of Orders.ship cannot be used'],
    [{ once: '1d' }, { attempts: 5 }, 'The option "once" of Orders.ship cannot be used'],
    [{ minHold: '5s' }, { transactional: true }, 'Orders.ship cannot run: "minHold" cannot be used'],
    [{ confirmRelease: false }, { transactional: true }, 'Orders.ship cannot run: "confirmRelease: false" cannot'],
    [{ mode: 'shared' }, { transactional: true, name: 'postgres' }, 'Orders.ship cannot run: the backend "postgres"'],
    [{ permits: 2 }, { transactional: true, name: 'mysql' }, 'does not support this shared lock'],
    [{ mode: 'shared' }, { transactional: true, name: 'mysql', attempts: 5 }, 'does not support this shared lock'],
  ];

  it.each(UNSUPPORTED)('%p fails the boot with %p', async (options, features, message) => {
    const imports = [lockModule({ backend: backendWith(features) })];
    const error = await errorOf(boot({ imports, providers: [serviceWith(options)] }));
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain(message);
  });

  it.each(UNSUPPORTED)('%p is accepted if only the backend of another module has %p', async (options, features) => {
    const imports = [lockModule({ backend: backendWith(features) }), lockModule({ instance: 'leases' })];
    await boot({ imports, providers: [serviceWith({ ...options, instance: 'leases' })] });
    expect(log.warnings).toEqual([]);
  });

  it.each<[DistributedLockOptions, Partial<LockBackend>]>([
    [{}, { transactional: true, attempts: 5 }],
    [{ once: '1d' }, { transactional: true }],
    [
      { mode: 'shared', reentrant: true },
      { transactional: true, name: 'postgres' },
    ],
    [{ minHold: 0 }, { transactional: true }],
    [{ mode: 'shared' }, { transactional: true, name: 'mysql' }],
    [{ mode: 'shared', permits: 2, minHold: '5s' }, { name: 'postgres' }],
  ])('%p is accepted with %p', async (options, features) => {
    await boot({ imports: [lockModule({ backend: backendWith(features) })], providers: [serviceWith(options)] });
    expect(log.warnings).toEqual([]);
  });
});
