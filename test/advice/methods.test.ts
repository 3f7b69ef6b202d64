// Follows the messages about keys, nested calls and lazy results.
import { Controller, Inject, Param, Sse } from '@nestjs/common';
import type { DistributedLockOptions, Lock, LockModuleOptions, RunOptions } from 'nestlock';
import { DistributedLock, getLockServiceToken, Leader, LockModule, LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import * as rxjs from 'rxjs';
import { example } from '../docs/pages';
import { run } from '../docs/run';
import { boot, contended, errorOf, gate, get, log, serve, thrownBy } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { Counter, evaluate, open, printed, stacked, usePrefix, useServer } from './support';

const redis = useServer(startRedis);
const prefix = usePrefix();

const backend = () => redisBackend({ url: redis().url, ...LONG_TIMEOUT_OPTIONS });
const lockModule = (options: Partial<LockModuleOptions> = {}) =>
  LockModule.forRoot({ backend: backend(), prefix: prefix(), waitTimeout: '5m', ...options });

afterEach(() => jest.restoreAllMocks());

it('methods with "once" that had one key each run once, and lose no update', async () => {
  const counter = new Counter();
  async function deploy(decoratorsOf: (operation: string) => unknown[]) {
    class Orders {
      @stacked(...decoratorsOf('ship'))
      ship(_id: string) {
        return counter.increment();
      }
      @stacked(...decoratorsOf('bill'))
      bill(_id: string) {
        return counter.increment();
      }
    }
    const app = await boot({ imports: [lockModule()], providers: [Orders] });
    return app.get(Orders);
  }

  const { message } = await errorOf(deploy(() => [DistributedLock('order:{0}', { once: '7d' })]));
  expect(message).toContain('Otherwise, give each a new key');
  expect(message).toContain('add a @DistributedLock with the old key below each');

  const sameKeyTwice = deploy(() => [DistributedLock('order:{0}', { once: '7d' }), DistributedLock('order:{0}')]);
  await expect(sameKeyTwice).rejects.toThrow('Give the lock with "once" a key that names the operation');

  const orders = await deploy((name) => [DistributedLock(`${name}:{0}`, { once: '7d' }), DistributedLock('order:{0}')]);
  await Promise.all([orders.ship('7'), orders.bill('7'), orders.ship('7'), orders.bill('7')]);
  expect(counter.value).toBe(2);
  expect(log.warnings).toEqual([]);
});

it('methods with "once" keep their records if each template gets its fixed value', async () => {
  const runs: string[] = [];
  async function deploy(stripeKey: string, paypalKey: string) {
    class Webhooks {
      @DistributedLock(stripeKey, { once: '7d' })
      async stripe(provider: string, id: string) {
        runs.push(`${provider} ${id}`);
      }
      @DistributedLock(paypalKey, { once: '7d' })
      async paypal(provider: string, id: string) {
        runs.push(`${provider} ${id}`);
      }
    }
    const app = await boot({ imports: [lockModule()], providers: [Webhooks] });
    return app.get(Webhooks);
  }

  const { message } = await errorOf(deploy('{provider}:{id}', '{provider}:{id}'));
  expect(message).toContain('the others do not. If a placeholder such as {provider} has a different fixed value');

  const before = await deploy('{provider}:{id}', 'unused:{id}');
  await before.stripe('stripe', '7');
  const after = await deploy('stripe:{id}', 'paypal:{id}');
  await after.stripe('stripe', '7');
  await after.paypal('paypal', '7');
  expect(runs).toEqual(['stripe 7', 'paypal 7']);
});

it("a method that had a leader's key runs, and the deployment has one leader", async () => {
  let leaders = 0;
  async function deploy(key: string) {
    class Relay {
      @Leader('relay')
      async lead({ signal }: Lock) {
        leaders++;
        await once(signal, 'abort');
      }
      @DistributedLock(key, { once: '1h' })
      async report(): Promise<string | undefined> {
        return 'sent';
      }
    }
    const app = await boot({ imports: [lockModule()], providers: [Relay] });
    return app.get(Relay);
  }

  await expect(deploy('relay')).rejects.toThrow('Give Relay.report another key');
  await deploy('report');
  await until('a leader', () => leaders === 1);

  const isWaiting = contended(`${prefix()}relay`);
  const relay = await deploy('report');
  await isWaiting;
  expect(await relay.report()).toBe('sent');
  expect(leaders).toBe(1);
});

it('two leaders that had one key both run, each on one instance', async () => {
  const started: string[] = [];
  function deploy(mailKey: string, priceKey: string) {
    class Workers {
      @Leader(mailKey)
      mails() {
        started.push('mails');
      }
      @Leader(priceKey)
      prices() {
        started.push('prices');
      }
    }
    return boot({ imports: [lockModule()], providers: [Workers] });
  }
  await expect(deploy('worker', 'worker')).rejects.toThrow('Give each its own key');

  await deploy('mails', 'prices');
  await until('both leaders', () => started.length === 2);
  const areWaiting = Promise.all(['mails', 'prices'].map((key) => contended(prefix() + key)));
  await deploy('mails', 'prices');
  await areWaiting;
  expect(started.sort()).toEqual(['mails', 'prices']);
});

describe('a nested call for the same key', () => {
  const FIVE = [1, 2, 3, 4, 5];

  /** Returns the options that the message prints for the call and for the module. */
  const optionsIn = ({ message }: Error): Pick<RunOptions, 'reentrant'> =>
    evaluate(printed(message, /(\{ reentrant: \w+ \})/));

  it.each([
    ['LOCK_REENTRY', {}],
    ['LOCK_TIMEOUT', { waitTimeout: 0 }],
  ])('loses no update under Promise.all with the options of the error %s', async (code, options) => {
    const counter = new Counter();
    async function addAll(callOptions: DistributedLockOptions) {
      class Cart {
        @DistributedLock('cart')
        async addAll() {
          await Promise.all(FIVE.map(() => this.add()));
        }
        @stacked(DistributedLock('cart', callOptions))
        add() {
          return counter.increment();
        }
      }
      const app = await boot({ imports: [lockModule()], providers: [Cart] });
      await app.get(Cart).addAll();
    }

    const error = await errorOf(addAll(options));
    expect(error.code).toBe(code);

    await addAll(optionsIn(error));
    expect(counter.value).toBe(5);
  });

  it.each([
    ['the same "permits"', { permits: 3 }],
    ['more "permits"', { permits: 10 }],
    ['no limit', { mode: 'shared' }],
  ] as const)('admits no more calls than its "permits" if the caller had %s', async (_, original) => {
    const locks = await open(backend(), { prefix: prefix(), waitTimeout: '5m' });
    let running = 0;
    let most = 0;
    const request = async (): Promise<void> => {
      running++;
      most = Math.max(most, running);
      await sleep(20);
      running--;
    };
    const chargeAll = (outer: RunOptions, inner: RunOptions): Promise<unknown> => {
      const charge = () => locks.run('partner', request, { permits: 3, ...inner });
      return locks.run('partner', () => Promise.all([charge(), charge()]), outer);
    };

    const error = await errorOf(locks.run('partner', () => locks.run('partner', request, { permits: 3 }), original));
    const outer = error.message.includes('Give that critical section the same "permits"') ? { permits: 3 } : original;
    await Promise.all(FIVE.map(() => chargeAll(outer, optionsIn(error))));

    expect(most).toBeGreaterThan(0);
    expect(most).toBeLessThanOrEqual(3);
  });

  it('loses no update under Promise.all with the options that acquire() names', async () => {
    const before = await open(backend(), { prefix: prefix() });
    const error = await errorOf(
      before.run('cart', async () => {
        await before.acquire('cart');
      }),
    );
    const callOptions = optionsIn(error);

    const counter = new Counter();
    const locks = await open(backend(), { prefix: prefix(), waitTimeout: '5m' });
    const add = () => locks.run('cart', () => counter.increment(), callOptions);
    await locks.run('cart', () => Promise.all(FIVE.map(add)));
    expect(counter.value).toBe(5);
  });
});

it('an Observable that run() was given does all its steps under the lock', async () => {
  const locks = await open(backend(), { prefix: prefix() });
  const counter = new Counter();
  const step = rxjs.defer(() => counter.increment());
  const steps = rxjs.concat(step, step);

  const { message } = await errorOf(locks.run('steps', () => steps));
  const name = printed(message, /Return (\w+)\(…\)/);

  await locks.run('steps', () => evaluate(`rxjs.${name}(steps)`, { rxjs, steps }));
  expect(counter.value).toBe(2);
});

it('a promise that an Observable had wrapped keeps its lock after the subscriber has left', async () => {
  const counter = new Counter();
  class Accounts {
    @stacked(DistributedLock('account'))
    wrapped() {
      return rxjs.defer(() => counter.increment());
    }
    @DistributedLock('account')
    advised() {
      return counter.increment();
    }
  }
  const app = await boot({ imports: [lockModule()], providers: [Accounts] });
  const accounts = app.get(Accounts);
  const { message } = await errorOf(accounts.wrapped() as unknown as Promise<void>);
  expect(message).toContain('If it wraps a promise, return that promise instead');

  rxjs.from(accounts.advised()).subscribe().unsubscribe();
  await accounts.advised();
  expect(counter.value).toBe(2);
});

it('a generator keeps its lock in the step during which the client disconnects', async () => {
  const error = thrownBy(() => {
    class Chat {
      @stacked(DistributedLock('chat'))
      async *reply() {}
    }
    return Chat;
  });
  const page = printed(error.message, /docs\/guide\/(\w+)\.md#generators/);

  let saved: { content: string }[] = [];
  const isSaving = gate();
  const maySave = gate();
  const context = {
    loadHistory: async () => [...saved],
    generate: () => ['Hello'],
    async saveHistory(_id: string, messages: typeof saved) {
      isSaving.open();
      await maySave.passed;
      saved = messages;
    },
  };
  const { ChatService } = await run(example(page, 'async *reply'), { context });

  const disconnected = gate();
  @Controller()
  class Chats {
    constructor(
      @Inject(ChatService) private readonly chats: { reply(id: string, text: string): AsyncIterable<string> },
    ) {}

    @Sse(':id')
    reply(@Param('id') id: string) {
      return rxjs.from(this.chats.reply(id, 'Hi')).pipe(rxjs.finalize(disconnected.open));
    }
  }
  const { url } = await serve({ imports: [lockModule()], controllers: [Chats], providers: [ChatService] });

  const first = get(`${url}/7`);
  await isSaving.passed;
  first.cut();
  await disconnected.passed;

  const isWaiting = contended(`${prefix()}chat:7`);
  const second = get(`${url}/7`);
  await isWaiting;
  maySave.open();
  await second.answer;
  expect(saved.map(({ content }) => content)).toEqual(['Hi', 'Hello', 'Hi', 'Hello']);
});

it('the printed call deletes the record of "once" in a named module, and no other', async () => {
  let runs = 0;
  class Imports {
    @DistributedLock('import', { once: '1d', instance: 'other' })
    async run() {
      runs++;
    }
  }
  const named = LockModule.forRoot({ instance: 'other', backend: backend(), prefix: `${prefix()}other:` });
  const app = await boot({ imports: [lockModule(), named], providers: [Imports] });
  const neighbour = () => app.get(LockService).once('import', () => undefined, { remember: '1d' });
  await neighbour();
  await app.get(Imports).run();
  await app.get(Imports).run();

  const message = log.messages.find((text) => text.includes('done before'))!;
  const locks = app.get(getLockServiceToken(printed(message, /of the module "(\w+)"/)));
  await evaluate(printed(message, /(locks\.forget\(.*?\))/), { locks });

  await app.get(Imports).run();
  expect(runs).toBe(2);
  expect(await neighbour()).toMatchObject({ ran: false });
});
