// Follows the messages about scheduled jobs.
import type { DynamicModule, Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { DistributedLockOptions, LockModuleOptions } from 'nestlock';
import { DistributedLock, getLockServiceToken, LockModule, LockService, OncePerTick } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { example } from '../docs/pages';
import { run } from '../docs/run';
import { boot, contended, errorOf, gate, log, thrownBy } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { Counter, dailyFromNow, evaluate, printed, stacked, takeWarning, usePrefix, useServer } from './support';

const redis = useServer(startRedis);
const postgres = useServer(startPostgres);
const prefix = usePrefix();

const LEDGER = getLockServiceToken('ledger');
const EVERY_SECOND = Cron('* * * * * *');

let daily: MethodDecorator;
let runs: number;
let work: () => Promise<unknown>;

beforeEach(() => {
  daily = dailyFromNow();
  runs = 0;
  work = () => Promise.resolve();
});

function leases(options: Partial<LockModuleOptions> & { instance?: string } = {}): DynamicModule {
  return LockModule.forRoot({
    backend: redisBackend({ url: redis().url, ...LONG_TIMEOUT_OPTIONS }),
    prefix: prefix(),
    ...options,
  });
}

/** Boots an instance with a job that has these decorators. */
async function deploy(decorators: unknown[], imports = [leases()]) {
  class Job {
    @stacked(...decorators)
    async run() {
      runs++;
      await work();
    }
  }
  const app = await boot({ imports, providers: [Job] });
  return { app, job: app.get(Job), locks: app.get(LockService) };
}

/** Boots a job with this lock, and returns the job's decorators after each deployment that the error asks for. */
async function follow(key: string | (() => string), options: DistributedLockOptions, imports = [leases()]) {
  const lock = DistributedLock(key, options);
  const { message } = (await errorOf(deploy([daily, lock], imports))) as Error;

  const line = printed(message, /add @(OncePerTick\(.*\)) above @DistributedLock\./);
  const job = evaluate(line, { OncePerTick, newKey: () => 'job' });
  const removed = /remove (.*) from @DistributedLock/i.exec(message)?.[1] ?? '';
  const kept = Object.fromEntries(Object.entries(options).filter(([name]) => !removed.includes(`"${name}"`)));

  return { message, last: [job, DistributedLock(key, kept)] };
}

describe('the @OncePerTick line of a startup error', () => {
  it.each<DistributedLockOptions>([{}, { onBusy: 'skip' }, { once: '1d' }, { onBusy: 'skip', minHold: '1d' }])(
    'runs the tick once, after a sale that holds the same key: %p',
    async (options) => {
      const { last } = await follow('stock', options);
      const one = await deploy([daily, ...last], [leases({ waitTimeout: '5m' })]);
      const other = await deploy([daily, ...last], [leases({ waitTimeout: '5m' })]);
      const sale = await one.locks.acquire('stock');

      const isWaiting = contended(`${prefix()}stock`);
      const ticks = Promise.all([one.job.run(), other.job.run()]);
      await Promise.race([isWaiting, ticks]);
      expect(runs).toBe(0);

      await sale.release();
      await ticks;
      await other.job.run(); // a late timer
      expect(runs).toBe(1);
      expect(log.warnings.filter((text) => !text.startsWith('A direct call'))).toEqual([]);
    },
  );

  it('lets later ticks run after a run has hung', async () => {
    const imports = () => [leases({ waitTimeout: '1s', shutdownTimeout: 0 })];
    const { last } = await follow('sync', { maxHold: '1s', ttl: '3s' }, imports());
    const hung = gate();
    work = () => (runs === 1 ? hung.passed : Promise.resolve());

    await deploy([EVERY_SECOND, ...last], [...imports(), ScheduleModule.forRoot()]);
    await deploy([EVERY_SECOND, ...last], [...imports(), ScheduleModule.forRoot()]);
    await until('a tick after the hung run', () => runs > 1, 60_000).finally(hung.open);
    expect(runs).toBeGreaterThan(1);
  });

  it('adds the wait for the lock to "maxHold", and keeps the ttl and the module', async () => {
    const imports = [leases(), leases({ instance: 'other', waitTimeout: '2m' })];
    const { message } = await follow("today's", { maxHold: '1m', ttl: '5m', instance: 'other' }, imports);
    expect(message).toContain(`@OncePerTick("today's:Job.run", { ttl: '5m', maxHold: '180s', instance: 'other' })`);
  });

  it('keeps a lock unlimited although the module has a "maxHold"', async () => {
    const { message } = await follow('sync', { maxHold: Infinity }, [leases({ maxHold: '1m' })]);
    expect(message).toContain("@OncePerTick('sync:Job.run', { maxHold: Infinity })");
  });

  it('runs a job whose key is a function', async () => {
    const { last } = await follow(() => 'sync:eu', {});
    const { job } = await deploy([daily, ...last]);
    await job.run();
    await job.run();
    expect(runs).toBe(1);
  });

  it.each([
    ['transaction', {}],
    ['transaction', { minHold: '1m', onBusy: 'skip' }],
    ['optimistic', {}],
  ] as const)(
    'runs beside other code, without a second connection, with the strategy %s: %p',
    async (strategy, options) => {
      const imports = () => {
        const backend = postgresBackend({ url: postgres().url, strategy, maxConnections: 1, ...LONG_TIMEOUT_OPTIONS });
        return [LockModule.forRoot({ instance: 'ledger', backend, prefix: prefix(), waitTimeout: '5m' }), leases()];
      };
      const { last } = await follow('report', { ...options, instance: 'ledger' }, imports());
      const { job } = await deploy([daily, ...last], imports());
      const neighbour = await deploy([], imports());
      const sale = strategy === 'transaction' ? await neighbour.app.get(LEDGER).acquire('report') : undefined;

      const isWaiting = contended(`${prefix()}report`);
      const tick = job.run();
      await Promise.race([isWaiting, tick]);
      await sale?.release();
      await tick;
      await job.run(); // a late timer
      expect(runs).toBe(1);
    },
  );
});

it("the manual's job waits for other code that holds the data's lock", async () => {
  const { SearchIndex } = await run(example('cron', 'SearchIndex'), {
    replace: {
      "@Cron('0 3 * * *', { timeZone: 'UTC' })": "@Cron('* * * * * *')",
      'async rebuild() {}': 'async rebuild() { this.runs++; } runs = 0;',
    },
  });
  const sales = await boot({ imports: [leases()] });
  const document = await sales.get(LockService).acquire('search-index');

  const isWaiting = contended(`${prefix()}search-index`);
  const app = await boot({ imports: [leases(), ScheduleModule.forRoot()], providers: [SearchIndex] });
  await isWaiting;
  expect(app.get(SearchIndex).runs).toBe(0);

  await document.release();
  await until('a run', () => app.get(SearchIndex).runs > 0);
});

it('two jobs that had one key both run, one after the other', async () => {
  const counter = new Counter();
  const importsWith = (decoratorsOf: (name: string) => unknown[]): Provider => {
    class Imports {
      @stacked(daily, ...decoratorsOf('prices'))
      prices() {
        return counter.increment();
      }
      @stacked(daily, ...decoratorsOf('pictures'))
      pictures() {
        return counter.increment();
      }
    }
    return { provide: 'imports', useClass: Imports };
  };

  const sameKey = importsWith(() => [OncePerTick('catalogue')]);
  const error = await errorOf(boot({ imports: [leases()], providers: [sameKey] }));
  expect(error.message).toMatch(/Give each a new key\..* add a @DistributedLock with the old key below each/);

  const advised = importsWith((name) => [OncePerTick(name), DistributedLock('catalogue', { waitTimeout: '5m' })]);
  const app = await boot({ imports: [leases()], providers: [advised] });
  await Promise.all([app.get('imports').prices(), app.get('imports').pictures()]);
  expect(counter.value).toBe(2);
});

it('a job with two locks on one key is not told to remove one', async () => {
  const define = (jobKey: string) => {
    class Job {
      @stacked(daily, OncePerTick(jobKey), DistributedLock('stock'))
      async run() {}
    }
    return Job;
  };
  expect(thrownBy(() => define('stock')).message).toMatch(/itself\. Give @OncePerTick a key of its own: see/);

  await boot({ imports: [leases()], providers: [define('recount')] });
  expect(log.warnings).toEqual([]);
});

it('a job that an optimistic module has refused runs once in another module', async () => {
  const imports = () => {
    const backend = postgresBackend({ url: postgres().url, strategy: 'optimistic', ...LONG_TIMEOUT_OPTIONS });
    return [LockModule.forRoot({ backend }), leases({ instance: 'jobs' })];
  };
  await expect(deploy([daily, OncePerTick('report')], imports())).rejects.toThrow('Use another module, with leases');

  const decorators = [daily, OncePerTick('report', { instance: 'jobs' })];
  const instances = [await deploy(decorators, imports()), await deploy(decorators, imports())];
  await Promise.all(instances.map(({ job }) => job.run()));
  expect(runs).toBe(1);
});

it("a manual run waits for the job's run, in the job's module", async () => {
  const imports = [leases(), leases({ instance: 'jobs', prefix: `${prefix()}jobs:` })];
  const { app, job } = await deploy([daily, OncePerTick('export', { instance: 'jobs' })], imports);
  const finish = gate();
  work = () => finish.passed;
  const tick = job.run();
  await until('the run', () => runs === 1);
  await job.run();

  const warning = takeWarning();
  const locks = app.get(getLockServiceToken(printed(warning, /of the module "(.*)"/)));
  const call = printed(warning, /(locks\.run\(.*, )…\)/);
  const manual = jest.fn();
  const isWaiting = contended(`${prefix()}jobs:export`);
  const running = evaluate<Promise<void>>(`${call}manual, { waitTimeout: '5m' })`, { locks, manual });
  await isWaiting;
  expect(manual).not.toHaveBeenCalled();

  finish.open();
  await Promise.all([tick, running]);
  expect(manual).toHaveBeenCalledTimes(1);
});
