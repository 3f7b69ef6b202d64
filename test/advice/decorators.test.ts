// Follows the startup errors about decorators. jobs.test.ts and methods.test.ts have the remedies that change a key.
import { Inject, type Provider, type Type } from '@nestjs/common';
import type { DistributedLockOptions, Lock } from 'nestlock';
import { DistributedLock, Leader, LockModule, LockService, OncePerTick } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { once } from 'node:events';
import { boot, contended, errorOf, gate, log } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { dailyFromNow, evaluate, printed, stacked, usePrefix, useServer } from './support';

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

/** Asserts that the second call waits for the key while the first one runs. */
async function expectWait(key: string, first: () => Promise<unknown>, second: () => Promise<unknown>): Promise<void> {
  const finish = await startBlocked(first);
  const isWaiting = contended(prefix() + key);
  const waiting = second();
  await isWaiting;
  expect(runs).toHaveLength(1);

  await finish();
  await waiting;
}

function start(providers: Provider[]) {
  const backend = redisBackend({ url: redis().url, ...LONG_TIMEOUT_OPTIONS });
  const locks = LockModule.forRoot({ backend, prefix: prefix(), ttl: '5m', waitTimeout: '5m', shutdownTimeout: 0 });
  return boot({ imports: [locks], providers });
}

async function refusalOf(providers: Provider[]): Promise<string> {
  const { message } = await errorOf(start(providers));
  return message;
}

/** Starts a corrected program, and asserts that it logs no warning. */
async function deploy(providers: Provider[]) {
  log.warnings = [];
  const app = await start(providers);
  expect(log.warnings).toEqual([]);
  return app;
}

/** Deploys two instances of a program, and returns the object of `providing` in each. */
async function deployTwo(providers: Provider[]) {
  const one = await deploy(providers);
  const other = await deploy(providers);
  return [one.get('subject'), other.get('subject')] as const;
}

const providing = (type: Type): Provider[] => [{ provide: 'subject', useClass: type }];

describe('two methods with one key for "once"', () => {
  function payments(key: string | ((id: never) => string), hasPoll = true): Provider[] {
    class Payments {
      @stacked(DistributedLock(key, { once: '7d' }))
      fromWebhook(_id: unknown) {
        return work('webhook');
      }
      @stacked(...(hasPoll ? [DistributedLock(key, { once: '7d' })] : []))
      fromPoll(_id: unknown) {
        return work('poll');
      }
    }
    return providing(Payments);
  }

  it.each([
    ['strings', ['a:1', 'ü {2}'], (id: string) => `pay:${id}`],
    ['numbers', [1.5, 2n ** 70n], (id: number) => `pay:${id}`],
    ['dates', [new Date(0), new Date(1)], (day: Date) => `pay:${day.toISOString()}`],
  ])("keep the template's records and locks with key functions: %s", async (_, [running, fresh], key) => {
    const message = await refusalOf(payments('pay:{0}'));
    expect(message).toContain('replace each template with a function that returns the same key');
    const withTemplate = (await deploy(payments('pay:{0}', false))).get('subject');
    const corrected = (await deploy(payments(key))).get('subject');

    await expectWait(
      key(running as never),
      () => withTemplate.fromWebhook(running),
      () => corrected.fromPoll(running),
    );
    expect(runs).toEqual(['webhook']);

    await corrected.fromPoll(fresh);
    await corrected.fromWebhook(fresh);
    await withTemplate.fromWebhook(fresh);
    expect(runs).toEqual(['webhook', 'poll']);
  });
});

describe('an override with the decorators of its base method', () => {
  /** Returns a method's lock decorators. `once` is the option for the lock that has it in the base method. */
  type Decorators = (once: { once?: string }) => unknown[];

  let callsSuper: boolean;
  let failure: Error | undefined;

  beforeEach(() => {
    callsSuper = true;
    failure = undefined;
  });

  function overriding(decoratorsOf: Decorators, isLocked: boolean, schedule: unknown[]): Provider[] {
    class Base {
      @stacked(...schedule, ...decoratorsOf({ once: '12h' }))
      async send(_id?: string) {
        if (failure) throw failure;
        await work('base');
      }
    }
    class Tolerant extends Base {
      @stacked(...schedule, ...(isLocked ? decoratorsOf({}) : []))
      override async send(id?: string) {
        if (!callsSuper) return;
        await super.send(id).catch((error: unknown) => expect(error).toBe(failure));
      }
    }
    return providing(Tolerant);
  }

  async function follow(decoratorsOf: Decorators, schedule: unknown[] = []) {
    const message = await refusalOf(overriding(decoratorsOf, false, schedule));
    expect(message).toContain('Give it the same lock decorators, with the same keys and options.');
    expect(message).toContain(schedule.length > 0 ? 'It then takes the tick' : 'If it calls "super", omit "once"');
    return deployTwo(overriding(decoratorsOf, true, schedule));
  }

  it('excludes another instance', async () => {
    const [one, other] = await follow(() => [DistributedLock('mail:{0}')]);
    await expectWait(
      'mail:7',
      () => one.send('7'),
      () => other.send('7'),
    );
    expect(runs).toHaveLength(2);
  });

  it.each<[string, Decorators]>([
    ['alone', (once) => [DistributedLock('mail:{0}', once)]],
    ['above another lock', (once) => [DistributedLock('mail:{0}', once), DistributedLock('user:{0}')]],
    ['below another lock', (once) => [DistributedLock('user:{0}'), DistributedLock('mail:{0}', once)]],
  ])('keeps the "once" of its base method: %s', async (_, decoratorsOf) => {
    const [one, other] = await follow(decoratorsOf);
    await one.send('7');
    await other.send('7');
    expect(runs).toHaveLength(1);
  });

  it('records no success if it returns early, or catches the error of "super"', async () => {
    const [one, other] = await follow((once) => [DistributedLock('mail:{0}', once)]);
    callsSuper = false;
    await one.send('7');

    callsSuper = true;
    failure = new Error('The mail server is down.');
    await one.send('7');
    expect(runs).toEqual([]);

    failure = undefined;
    await other.send('7');
    await one.send('7');
    expect(runs).toHaveLength(1);
  });

  it('of a @Cron method runs a tick once with the "waitTimeout" of the next error', async () => {
    const lockWith =
      (options: DistributedLockOptions): Decorators =>
      (once) => [DistributedLock('digest', once.once ? once : options)];
    expect(await refusalOf(overriding(lockWith({}), true, [daily]))).toContain('set a "waitTimeout" above 0');

    const [one, other] = await deployTwo(overriding(lockWith({ waitTimeout: '5m' }), true, [daily]));
    await one.send();
    await other.send();
    expect(runs).toHaveLength(1);
  });

  it('of a job runs a tick once', async () => {
    const [one, other] = await follow(() => [OncePerTick('digest', { takeover: true })], [daily]);
    await one.send();
    await other.send();
    expect(runs).toHaveLength(1);
  });
});

describe('@Cron with only a lock', () => {
  function job(options: DistributedLockOptions, ...above: unknown[]): Provider[] {
    class Job {
      @stacked(daily, ...above, DistributedLock('report', options))
      run() {
        return work('report');
      }
    }
    return providing(Job);
  }

  function printedDecorator(message: string): unknown {
    const line = printed(message, /add @(OncePerTick\(.*\)) above @DistributedLock\./);
    return evaluate(line, { OncePerTick });
  }

  it('runs each direct call, and each tick once, with the printed @OncePerTick on a new method', async () => {
    const message = await refusalOf(job({}));
    expect(message).toContain('put the schedule and @OncePerTick on a new method that calls it');
    class Job {
      @stacked(daily, printedDecorator(message))
      async onTick() {
        await this.run();
      }
      @stacked(DistributedLock('report'))
      run() {
        return work('report');
      }
    }
    const [one, other] = await deployTwo(providing(Job));

    await Promise.all([one.onTick(), other.onTick()]);
    expect(runs).toHaveLength(1);

    await one.run();
    await other.run();
    expect(runs).toHaveLength(3);
  });

  it('runs on one instance after the other with a "waitTimeout"', async () => {
    expect(await refusalOf(job({}))).toContain('set a "waitTimeout" above 0');
    const [one, other] = await deployTwo(job({ waitTimeout: '5m' }));

    await expectWait(
      'report',
      () => one.run(),
      () => other.run(),
    );
    expect(runs).toHaveLength(2);
  });

  it('skips a tick with minHold: 0 only while another instance runs', async () => {
    expect(await refusalOf(job({ onBusy: 'skip' }))).toContain('set minHold: 0');
    const [one, other] = await deployTwo(job({ onBusy: 'skip', minHold: 0 }));

    const finish = await startBlocked(() => one.run());
    await other.run();
    expect(runs).toHaveLength(1);

    await finish();
    await other.run();
    expect(runs).toHaveLength(2);
  });

  describe.each<[string, DistributedLockOptions, DistributedLockOptions]>([
    ['once', { once: '1d' }, { once: '12h' }],
    ['minHold', { onBusy: 'skip', minHold: '1d' }, { onBusy: 'skip', minHold: '12h' }],
  ])('and a "%s" that equals its period', (name, options, halved) => {
    it.each(['halved', 'below @OncePerTick'])(
      'runs a tick once if the instance with the option %s is first',
      async (first) => {
        const message = await refusalOf(job(options));
        expect(message).toContain(`In the deployment after that, remove "${name}"`);
        expect(message).toContain(`Alternatively, halve "${name}".`);

        const apps = [await deploy(job(halved)), await deploy(job(options, printedDecorator(message)))];
        if (first !== 'halved') apps.reverse();
        for (const app of apps) await app.get('subject').run();
        expect(runs).toHaveLength(1);
      },
    );
  });
});

describe('a job with one object for each region', () => {
  type Key = string | ((this: { region: string }) => string);

  const REGIONS = ['north', 'south'];

  describe.each<[string, (key: Key) => unknown]>([
    ['@OncePerTick', (key) => OncePerTick(key, { takeover: true })],
    ['"once"', (key) => DistributedLock(key, { once: '12h' })],
  ])('and %s', (_, decoratorOf) => {
    function regional(key: Key): Provider[] {
      class Import {
        constructor(readonly region: string) {}

        @stacked(daily, decoratorOf(key))
        run() {
          return work(this.region);
        }
      }
      return REGIONS.map((region) => ({ provide: region, useFactory: () => new Import(region) }));
    }

    async function fireOnTwoInstances(providers: Provider[]): Promise<void> {
      for (const app of [await deploy(providers), await deploy(providers)]) {
        for (const region of REGIONS) await app.get(region).run();
      }
    }

    it('runs once with a function that returns the same key', async () => {
      const message = await refusalOf(regional('import'));
      expect(message).toContain('replace the key with a function that returns the same key');

      await fireOnTwoInstances(regional(() => 'import'));
      expect(runs).toEqual(['north']);
    });

    it('runs each region once with a key for each', async () => {
      expect(await refusalOf(regional('import'))).toContain('a key function that reads "this"');

      const providers = regional(function () {
        return `import:${this.region}`;
      });
      await fireOnTwoInstances(providers);
      expect(runs).toEqual(REGIONS);
    });
  });
});

describe('a leader', () => {
  async function lead(name: string, { signal }: Lock): Promise<void> {
    runs.push(name);
    await once(signal, 'abort');
  }

  function relays(regions: string[], keys = ['relay']): Provider[] {
    class Relay {
      constructor(private readonly region: string) {}

      @stacked(...keys.map((key) => Leader(key)))
      relay(lock: Lock) {
        return lead(this.region, lock);
      }
    }
    return regions.map((region) => ({ provide: region, useFactory: () => new Relay(region) }));
  }

  it('with one object and one decorator leads on one instance at a time', async () => {
    expect(await refusalOf(relays(['north', 'south']))).toContain('provide the class only once.');
    const withTwoDecorators = Promise.try(() => start(relays(['north'], ['relay', 'unused'])));
    await expect(withTwoDecorators).rejects.toThrow('Remove the lower one');

    const first = await deploy(relays(['first']));
    await until('the first leader', () => runs.length > 0);
    const isWaiting = contended(`${prefix()}relay`);
    await deploy(relays(['second']));
    await isWaiting;
    expect(runs).toEqual(['first']);

    await first.close();
    await until('the second leader', () => runs.includes('second'));
  });

  it('with several objects leads in each region with locks.lead()', async () => {
    expect(await refusalOf(relays(['north', 'south']))).toContain('let each call locks.lead() with its own key');

    const providers = ['north', 'south'].map((region) => {
      class Relay {
        constructor(@Inject(LockService) private readonly locks: LockService) {}

        onApplicationBootstrap(): void {
          this.locks.lead(`relay:${region}`, (lock) => lead(region, lock));
        }
      }
      return { provide: region, useClass: Relay };
    });
    await deploy(providers);
    await until('both leaders', () => runs.length === 2);
    expect(runs.sort()).toEqual(['north', 'south']);
  });

  it("keeps its key if the job that had the leader's key gets another", async () => {
    function withJob(jobKey: string): Provider[] {
      class Relay {
        @Leader('relay')
        relay(lock: Lock) {
          return lead('leader', lock);
        }
        @stacked(daily, OncePerTick(jobKey))
        async report(): Promise<string> {
          return 'sent';
        }
      }
      return providing(Relay);
    }
    expect(await refusalOf(withJob('relay'))).toMatch(/Give Relay\.report another key.* The new key has no record/);

    const app = await deploy(withJob('report'));
    await until('the leader', () => runs.length > 0);
    expect(await app.get('subject').report()).toBe('sent');
  });
});
