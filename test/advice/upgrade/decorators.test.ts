// Follows the startup errors about decorators, while an instance of the previous release still runs the refused program.
import { Inject, type Provider, type Type } from '@nestjs/common';
import * as nestlock from 'nestlock';
import type { DistributedLockOptions, Lock } from 'nestlock';
import * as nestlockRedis from 'nestlock/redis';
import { once } from 'node:events';
import { load } from '../../compat/load';
import { present, previous, type Version } from '../../compat/versions';
import { boot, contended, errorOf, gate, log } from '../../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../../support/processes/backend-choice';
import { startRedis } from '../../support/servers/redis';
import { until } from '../../support/servers/until';
import { dailyFromNow, evaluate, printed, stacked, usePrefix, useServer } from '../support';

type Api = typeof nestlock;

/** Defines an application's providers with the exports of one version. */
type Program = (api: Api) => Provider[];

const redis = useServer(startRedis);
const prefix = usePrefix();

let daily: MethodDecorator;
let runs: string[];
/** The next run waits for this promise. */
let blocker: Promise<void> | undefined;

beforeEach(() => {
  daily = dailyFromNow();
  runs = [];
  blocker = undefined;
});

async function work(name: string): Promise<void> {
  const waiting = blocker;
  blocker = undefined;
  runs.push(name);
  await waiting;
}

/** Starts a call, and blocks it in its work. Returns a function that lets the call finish. */
async function startBlocked(call: () => Promise<unknown>): Promise<() => Promise<unknown>> {
  const { passed, open } = gate();
  blocker = passed;
  const running = call();
  await until('the run', () => blocker === undefined);

  return () => {
    open();
    return running;
  };
}

async function deploy(version: Version, program: Program) {
  // In a mutant's working copy, `load` would return the sources of the checkout.
  const api = version === present ? nestlock : await load(version, 'nestlock');
  const { redisBackend } = version === present ? nestlockRedis : await load(version, 'nestlock/redis');
  const backend = redisBackend({ url: redis().url, ...LONG_TIMEOUT_OPTIONS });
  const locks = api.LockModule.forRoot({ backend, prefix: prefix(), ttl: '5m', waitTimeout: '5m', shutdownTimeout: 0 });
  return boot({ imports: [locks], providers: program(api) });
}

/** Deploys the program with the previous release. Returns that instance, and the error of the present version. */
async function refuse(program: Program) {
  const old = await deploy(previous, program);
  const { message } = (await errorOf(deploy(present, program))) as Error;
  return { old, message };
}

/** Deploys a corrected program with the present version, and asserts that it starts without a warning. */
async function upgrade(program: Program) {
  log.warnings = [];
  const app = await deploy(present, program);
  expect(log.warnings).toEqual([]);
  return app;
}

const providing = (type: Type): Provider[] => [{ provide: 'subject', useClass: type }];

describe('two methods with one key for "once"', () => {
  const payments =
    (key: string | ((id: never) => string)): Program =>
    ({ DistributedLock }) => {
      class Payments {
        @stacked(DistributedLock(key, { once: '7d' }))
        fromWebhook(_id: unknown) {
          return work('webhook');
        }
        @stacked(DistributedLock(key, { once: '7d' }))
        fromPoll(_id: unknown) {
          return work('poll');
        }
      }
      return providing(Payments);
    };

  it.each([
    ['strings', ['a:1', 'ü {2}', 'c/3'], (id: string) => `pay:${id}`],
    ['numbers', [0, 1.5, 2n ** 70n], (id: number) => `pay:${id}`],
    ['dates', [new Date(0), new Date(1), new Date(2)], (day: Date) => `pay:${day.toISOString()}`],
  ])('keep their records and their locks with key functions: %s', async (_, [done, running, fresh], key) => {
    const { old, message } = await refuse(payments('pay:{0}'));
    expect(message).toContain('replace each template with a function that returns the same key');
    await old.get('subject').fromWebhook(done);

    const upgraded = await upgrade(payments(key));
    await upgraded.get('subject').fromWebhook(done);
    await upgraded.get('subject').fromPoll(done);
    expect(runs).toEqual(['webhook']);

    const finish = await startBlocked(() => old.get('subject').fromWebhook(running));
    const isWaiting = contended(prefix() + key(running as never));
    const duplicate = upgraded.get('subject').fromPoll(running);
    await isWaiting;
    await finish();
    await duplicate;
    expect(runs).toEqual(['webhook', 'webhook']);

    await upgraded.get('subject').fromPoll(fresh);
    await old.get('subject').fromWebhook(fresh);
    expect(runs).toEqual(['webhook', 'webhook', 'poll']);
  });

  it('exclude the old instance with new keys and a lower lock, and repeat work only as announced', async () => {
    const { old, message } = await refuse(payments('pay:{0}'));
    expect(message).toMatch(/Work that is done can then run once more\..* with the old key below each/);

    const upgraded = await upgrade(({ DistributedLock }) => {
      class Payments {
        @stacked(DistributedLock('poll:{0}', { once: '7d' }), DistributedLock('pay:{0}'))
        fromPoll(_id: string) {
          return work('poll');
        }
      }
      return providing(Payments);
    });

    const finish = await startBlocked(() => old.get('subject').fromWebhook('7'));
    const isWaiting = contended(`${prefix()}pay:7`);
    const polling = upgraded.get('subject').fromPoll('7');
    await isWaiting;
    expect(runs).toEqual(['webhook']);

    await finish();
    await polling;
    await upgraded.get('subject').fromPoll('7');
    expect(runs).toEqual(['webhook', 'poll']);
  });
});

describe('an override with the decorators of its base method', () => {
  /** Returns a method's lock decorators. `once` is the option for the lock that has it in the base method. */
  type Decorators = (api: Api, once: { once?: string }) => unknown[];

  let callsSuper: boolean;
  let failure: Error | undefined;

  beforeEach(() => {
    callsSuper = true;
    failure = undefined;
  });

  const overriding =
    (decoratorsOf: Decorators, isLocked: boolean, schedule: unknown[]): Program =>
    (api) => {
      class Base {
        @stacked(...schedule, ...decoratorsOf(api, { once: '12h' }))
        async send(_id?: string) {
          if (failure) throw failure;
          await work('base');
        }
      }
      class Tolerant extends Base {
        @stacked(...schedule, ...(isLocked ? decoratorsOf(api, {}) : []))
        override async send(id?: string) {
          if (!callsSuper) return;
          await super.send(id).catch((error: unknown) => expect(error).toBe(failure));
        }
      }
      return providing(Tolerant);
    };

  async function follow(decoratorsOf: Decorators, schedule: unknown[] = [], isJob = false) {
    const { old, message } = await refuse(overriding(decoratorsOf, false, schedule));
    expect(message).toContain('Give it the same lock decorators, with the same keys and options.');
    expect(message).toContain(isJob ? 'It then takes the tick' : 'If it calls "super", omit "once"');

    const upgraded = await upgrade(overriding(decoratorsOf, true, schedule));
    return { old: old.get('subject'), upgraded: upgraded.get('subject') };
  }

  it('excludes the old instance', async () => {
    const { old, upgraded } = await follow(({ DistributedLock }) => [DistributedLock('mail:{0}')]);
    const finish = await startBlocked(() => old.send('7'));

    const isWaiting = contended(`${prefix()}mail:7`);
    const sending = upgraded.send('7');
    await isWaiting;
    expect(runs).toHaveLength(1);

    await finish();
    await sending;
    expect(runs).toHaveLength(2);
  });

  it.each<[string, Decorators]>([
    ['alone', ({ DistributedLock }, once) => [DistributedLock('mail:{0}', once)]],
    [
      'above another lock',
      ({ DistributedLock }, once) => [DistributedLock('mail:{0}', once), DistributedLock('user:{0}')],
    ],
    [
      'below another lock',
      ({ DistributedLock }, once) => [DistributedLock('user:{0}'), DistributedLock('mail:{0}', once)],
    ],
  ])('shares the records of "once" with the old instance: %s', async (_, decoratorsOf) => {
    const { old, upgraded } = await follow(decoratorsOf);
    await old.send('1');
    await upgraded.send('1');
    expect(runs).toHaveLength(1);

    await upgraded.send('2');
    expect(runs).toHaveLength(2);

    await old.send('2');
    await upgraded.send('2');
    expect(runs).toHaveLength(2);
  });

  it('records no success if it returns early, or catches the error of "super"', async () => {
    const { old, upgraded } = await follow(({ DistributedLock }, once) => [DistributedLock('mail:{0}', once)]);
    callsSuper = false;
    await upgraded.send('7');

    callsSuper = true;
    failure = new Error('The mail server is down.');
    await upgraded.send('7');
    expect(runs).toEqual([]);

    failure = undefined;
    await old.send('7');
    await upgraded.send('7');
    expect(runs).toHaveLength(1);
  });

  it.each(['old', 'upgraded'] as const)(
    'of a @Cron method keeps its record with the "waitTimeout" of the next error, if the %s instance fires first',
    async (first) => {
      const lockWith =
        (options: DistributedLockOptions): Decorators =>
        ({ DistributedLock }, once) => [DistributedLock('digest', once.once ? once : options)];
      const old = await deploy(previous, overriding(lockWith({}), false, [daily]));

      const withoutOnce = deploy(present, overriding(lockWith({}), true, [daily]));
      await expect(withoutOnce).rejects.toThrow('set a "waitTimeout" above 0');

      const upgraded = await upgrade(overriding(lockWith({ waitTimeout: '5m' }), true, [daily]));
      await { old, upgraded }[first].get('subject').send();
      expect(runs).toHaveLength(1);

      await old.get('subject').send();
      await upgraded.get('subject').send();
      expect(runs).toHaveLength(1);
    },
  );

  it.each(['old', 'upgraded'] as const)('runs a tick once if the %s instance fires first', async (first) => {
    const instances = await follow(({ OncePerTick }) => [OncePerTick('digest', { takeover: true })], [daily], true);
    await instances[first].send();
    expect(runs).toHaveLength(1);

    await instances.old.send();
    await instances.upgraded.send();
    expect(runs).toHaveLength(1);
  });
});

describe('@Cron with only a lock', () => {
  const job =
    (options: DistributedLockOptions, line?: string): Program =>
    ({ DistributedLock, OncePerTick }) => {
      const above = line === undefined ? [] : [evaluate(line, { OncePerTick })];
      class Job {
        @stacked(daily, ...above, DistributedLock('report', options))
        run() {
          return work('report');
        }
      }
      return providing(Job);
    };

  const lineIn = (message: string): string => printed(message, /add @(OncePerTick\(.*\)) above @DistributedLock\./);

  it('waits for the old instance with the printed @OncePerTick, and the new instances run a tick once', async () => {
    const { old, message } = await refuse(job({}));
    const one = await upgrade(job({}, lineIn(message)));
    const other = await upgrade(job({}, lineIn(message)));
    const finish = await startBlocked(() => old.get('subject').run());

    const isWaiting = contended(`${prefix()}report`);
    const ticks = Promise.all([one.get('subject').run(), other.get('subject').run()]);
    await isWaiting;
    expect(runs).toHaveLength(1);

    await finish();
    await ticks;
    expect(runs).toHaveLength(2); // the old instance runs every tick
  });

  it('runs each direct call, and each tick once, with the printed @OncePerTick on a new method', async () => {
    const { message } = await refuse(job({}));
    expect(message).toContain('put the schedule and @OncePerTick on a new method that calls it');
    const split: Program = ({ DistributedLock, OncePerTick }) => {
      class Job {
        @stacked(daily, evaluate(lineIn(message), { OncePerTick }))
        async onTick() {
          await this.run();
        }
        @stacked(DistributedLock('report'))
        run() {
          return work('report');
        }
      }
      return providing(Job);
    };
    const one = await upgrade(split);
    const other = await upgrade(split);

    await Promise.all([one.get('subject').onTick(), other.get('subject').onTick()]);
    expect(runs).toHaveLength(1);

    await one.get('subject').run();
    await other.get('subject').run();
    expect(runs).toHaveLength(3);
  });

  it('waits for the old instance with a "waitTimeout", and then runs', async () => {
    const { old, message } = await refuse(job({}));
    expect(message).toContain('set a "waitTimeout" above 0');
    const upgraded = await upgrade(job({ waitTimeout: '5m' }));
    const finish = await startBlocked(() => old.get('subject').run());

    const isWaiting = contended(`${prefix()}report`);
    const tick = upgraded.get('subject').run();
    await isWaiting;
    expect(runs).toHaveLength(1);

    await finish();
    await tick;
    expect(runs).toHaveLength(2);
  });

  it.each(['old', 'upgraded'] as const)('skips a tick with minHold: 0 while the %s instance runs', async (first) => {
    const { old, message } = await refuse(job({ onBusy: 'skip' }));
    expect(message).toContain('set minHold: 0');
    const upgraded = await upgrade(job({ onBusy: 'skip', minHold: 0 }));

    const finish = await startBlocked(() => ({ old, upgraded })[first].get('subject').run());
    await old.get('subject').run();
    await upgraded.get('subject').run();
    expect(runs).toHaveLength(1);

    await finish();
    await upgraded.get('subject').run();
    expect(runs).toHaveLength(2);
  });

  describe.each<[string, DistributedLockOptions, DistributedLockOptions]>([
    ['once', { once: '1d' }, { once: '12h' }],
    ['minHold', { onBusy: 'skip', minHold: '1d' }, { onBusy: 'skip', minHold: '12h' }],
  ])('and a "%s" that equals its period', (name, options, halved) => {
    it.each([
      ['halved', 'old'],
      ['halved', 'upgraded'],
      ['below @OncePerTick', 'old'],
      ['below @OncePerTick', 'upgraded'],
    ] as const)('runs a tick once with the option %s, if the %s instance fires first', async (remedy, first) => {
      const { old, message } = await refuse(job(options));
      expect(message).toContain(`In the deployment after that, remove "${name}"`);
      expect(message).toContain(`Alternatively, halve "${name}".`);

      const upgraded = await upgrade(remedy === 'halved' ? job(halved) : job(options, lineIn(message)));
      await { old, upgraded }[first].get('subject').run();
      expect(runs).toHaveLength(1);

      await old.get('subject').run();
      await upgraded.get('subject').run();
      expect(runs).toHaveLength(1);
    });
  });
});

describe('a job with one object for each region', () => {
  type Key = string | ((this: { region: string }) => string);

  const REGIONS = ['north', 'south'];

  const regional =
    (decoratorOf: (api: Api, key: Key) => unknown, key: Key): Program =>
    (api) => {
      class Import {
        constructor(readonly region: string) {}

        @stacked(daily, decoratorOf(api, key))
        run() {
          return work(this.region);
        }
      }
      return REGIONS.map((region) => ({ provide: region, useFactory: () => new Import(region) }));
    };

  async function fire(...apps: Awaited<ReturnType<typeof deploy>>[]): Promise<void> {
    for (const app of apps) {
      for (const region of REGIONS) await app.get(region).run();
    }
  }

  describe.each<[string, (api: Api, key: Key) => unknown]>([
    ['@OncePerTick', ({ OncePerTick }, key) => OncePerTick(key, { takeover: true })],
    ['"once"', ({ DistributedLock }, key) => DistributedLock(key, { once: '12h' })],
  ])('and %s', (_, decoratorOf) => {
    it.each(['old', 'upgraded'])(
      'keeps its record with a key function, if the %s instance fires first',
      async (first) => {
        const { old, message } = await refuse(regional(decoratorOf, 'import'));
        expect(message).toContain('replace the key with a function that returns the same key');

        const upgraded = await upgrade(regional(decoratorOf, () => 'import'));
        await (first === 'old' ? fire(old, upgraded) : fire(upgraded, old));
        expect(runs).toEqual(['north']);
      },
    );

    it('runs each region once with a key for each, and repeats work only as announced', async () => {
      const { old, message } = await refuse(regional(decoratorOf, 'import'));
      expect(message).toMatch(/a key function that reads "this"\. The new keys have no record .* between two ticks/);
      await fire(old);

      const program = regional(decoratorOf, function () {
        return `import:${this.region}`;
      });
      await fire(await upgrade(program), await upgrade(program));
      expect(runs).toEqual(['north', 'north', 'south']);
    });
  });
});

describe('a leader', () => {
  async function lead(name: string, { signal }: Lock): Promise<void> {
    runs.push(name);
    await once(signal, 'abort');
  }

  const relays =
    (regions: string[], keys = ['relay']): Program =>
    ({ Leader }) => {
      class Relay {
        constructor(private readonly region: string) {}

        @stacked(...keys.map((key) => Leader(key)))
        relay(lock: Lock) {
          return lead(this.region, lock);
        }
      }
      return regions.map((region) => ({ provide: region, useFactory: () => new Relay(region) }));
    };

  /** Asserts that the corrected program leads only after the old instance has stopped. */
  async function expectSuccession(old: { close(): Promise<void> }, program: Program): Promise<void> {
    await until('the old leader', () => runs.length > 0);
    const isWaiting = contended(`${prefix()}relay`);
    await upgrade(program);
    await isWaiting;
    expect(runs).toHaveLength(1);

    await old.close();
    await until('the new leader', () => runs.includes('new'));
  }

  it('with several objects waits for the old leader if its class is provided only once', async () => {
    const { old, message } = await refuse(relays(['north', 'south']));
    expect(message).toContain('If they do the same work, provide the class only once.');
    await expectSuccession(old, relays(['new']));
  });

  it('with @Leader twice waits for the old leader without the lower decorator', async () => {
    const warn = jest.spyOn(process, 'emitWarning').mockImplementation();
    const { old, message } = await refuse(relays(['old'], ['relay', 'unused'])).finally(() => warn.mockRestore());
    expect(message).toContain('Remove the lower one');
    await expectSuccession(old, relays(['new'], ['relay']));
  });

  it('with several objects leads in each region with locks.lead()', async () => {
    const { old, message } = await refuse(relays(['north', 'south']));
    expect(message).toMatch(/let each call locks\.lead\(\) with its own key\..* so stop them first/);
    await old.close();
    runs = [];

    const program: Program = ({ LockService }) =>
      ['north', 'south'].map((region) => {
        class Relay {
          constructor(@Inject(LockService) private readonly locks: nestlock.LockService) {}

          onApplicationBootstrap(): void {
            this.locks.lead(`relay:${region}`, (lock) => lead(region, lock));
          }
        }
        return { provide: region, useClass: Relay };
      });
    await upgrade(program);
    await until('both leaders', () => runs.length === 2);
    expect(runs.sort()).toEqual(['north', 'south']);
  });

  it("keeps its key if the job that had the leader's key gets another", async () => {
    const program =
      (name: string, jobKey: string): Program =>
      ({ Leader, OncePerTick }) => {
        class Relay {
          @Leader('relay')
          relay(lock: Lock) {
            return lead(name, lock);
          }
          @stacked(daily, OncePerTick(jobKey))
          async report(): Promise<string> {
            return 'sent';
          }
        }
        return providing(Relay);
      };
    const { old, message } = await refuse(program('old', 'relay'));
    expect(message).toMatch(/Give Relay\.report another key.* The new key has no record of earlier runs/);
    await until('the old leader', () => runs.length > 0);

    const isWaiting = contended(`${prefix()}relay`);
    const upgraded = await upgrade(program('new', 'report'));
    await isWaiting;
    expect(await upgraded.get('subject').report()).toBe('sent');
    expect(runs).toEqual(['old']);

    await old.close();
    await until('the new leader', () => runs.includes('new'));
  });
});
