import { Cache, CacheModule } from '@nestjs/cache-manager';
import { BullModule, getQueueToken } from '@nestjs/bullmq';
import { Queue, QueueEvents } from 'bullmq';
import { LockModule, type LockModuleOptions, LockService, LockTimeoutError, LockUnavailableError } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { TestLockBackend } from 'nestlock/testing';
import { boot, closeLater, contended, gate, serve } from '../nest/support';
import { startProxy } from '../support/servers/proxy';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { blockWith, readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

const GUIDE = 'docs/guide/recipes.md';
const { blocks } = readPage(GUIDE);

let redis: RedisServer;
beforeAll(async () => {
  redis = await startRedis();
});
afterAll(() => redis?.stop());

/** Loads the class of a recipe, and overrides its methods with those in `work`. */
async function recipe(name: string, work: Record<string, unknown>, replace: Record<string, string> = {}) {
  const block = blocks.find(({ text }) => text.includes(`class ${name} `));
  const [made] = Object.values(await run(block!, { replace })) as [new (...args: unknown[]) => any];
  Object.assign(made.prototype as object, work);
  return made;
}

/** Creates a `LockModule` with its own backend, as if each application were a separate process. */
const locked = (options: Partial<LockModuleOptions> = {}) =>
  LockModule.forRoot({ backend: redisBackend({ url: redis.url, commandTimeout: '20s' }), ...options });

describe('continuing without the lock', () => {
  const load = async () => (await run(blocks.find(({ text }) => text.includes('preferLock'))!))['preferLock'];

  it('runs the work once, under the lock or in an outage, and never beside a holder', async () => {
    const [preferLock, proxy] = [await load(), closeLater(await startProxy(redis))];
    const warn = jest.spyOn(console, 'warn').mockReturnValue(undefined);
    const backend = redisBackend({ url: proxy.url, commandTimeout: '5s' });
    const locks = closeLater(new LockService({ backend, waitTimeout: 0 }));
    const work = jest.fn(async () => locks.current() !== undefined);
    expect(await preferLock(locks, 'cache', work)).toBe(true);
    const held = await locks.acquire('cache');
    await expect(preferLock(locks, 'cache', work)).rejects.toThrow(LockTimeoutError);
    await held.release();
    proxy.cut();
    expect(await preferLock(locks, 'cache', work)).toBe(false);
    expect([work.mock.calls.length, warn.mock.calls.length]).toEqual([2, 1]);
    warn.mockRestore();
  });

  it('does not repeat work that has thrown LockUnavailableError itself', async () => {
    const locks = (await boot({ imports: [locked()] })).get(LockService);
    const work = jest.fn().mockRejectedValue(new LockUnavailableError('of another lock'));
    await expect((await load())(locks, 'nested', work)).rejects.toThrow('of another lock');
    expect(work).toHaveBeenCalledTimes(1);
  });
});

describe('cache stampede', () => {
  const CALLERS = 20;

  /** Requests one report on two instances that share a cache. `beforeRead` runs before each read that holds a lock. */
  async function stampede(beforeBuild: () => Promise<void>, beforeRead = async (): Promise<void> => undefined) {
    const ReportService = await recipe('ReportService', {});
    const { build } = ReportService.prototype as { build(id: string): Promise<string> };
    Object.assign(ReportService.prototype as object, {
      async build(id: string) {
        await beforeBuild();
        return build.call(this, id);
      },
    });
    const cache = (await boot({ imports: [CacheModule.register()] })).get(Cache);
    const start = async () => {
      const locks = (await boot({ imports: [locked({ waitTimeout: '1m' })] })).get(LockService);
      const get = async (key: string) => {
        if (locks.current()) await beforeRead();
        return cache.get(key);
      };
      return new ReportService({ get, set: cache.set.bind(cache) }, locks);
    };
    const services = [await start(), await start()];
    return Promise.allSettled(Array.from({ length: CALLERS }, (_, i) => services[i % 2].report('7') as unknown));
  }

  it('one caller builds the value, and the waiters read it together', async () => {
    const run = jest.spyOn(LockService.prototype, 'run');
    let [builds, readers] = [0, 0];
    const waiters = () => run.mock.calls.filter(([, , options]) => options?.mode === 'shared').length;
    const outcomes = await stampede(
      async () => {
        builds++;
        await until('all other callers to wait', () => waiters() === CALLERS - 1);
      },
      async () => {
        if (builds === 0) return; // the builder's own check
        readers++;
        await until('all waiters to read at once', () => readers === CALLERS - 1);
      },
    ).finally(() => run.mockRestore());
    expect(outcomes).toEqual(Array(CALLERS).fill({ status: 'fulfilled', value: 'report 7' }));
    expect(builds).toBe(1);
  });

  it('if the builder fails, one waiter builds the value', async () => {
    let builds = 0;
    const outcomes = await stampede(async () => {
      if (++builds === 1) throw new Error('The database is down');
    });
    expect(outcomes.filter((each) => each.status === 'fulfilled' && each.value === 'report 7')).toHaveLength(
      CALLERS - 1,
    );
    expect(builds).toBe(2);
  });
});

it('BullMQ: jobs of one customer do not overlap, and do not block those of others', async () => {
  const first = gate();
  const started: unknown[] = [];
  const send = async ({ data }: { data: { customerId: string; n: number } }) => {
    started.push(data.n);
    if (data.n === 0) await first.passed;
    return data.n;
  };
  const InvoiceProcessor = await recipe(
    'InvoiceProcessor',
    { send },
    { '+ 1_000': '+ 50', 'concurrency: 10': 'concurrency: 2' },
  );
  const connection = { host: redis.host, port: redis.port };
  await boot({
    imports: [locked(), BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'invoices' })],
    providers: [InvoiceProcessor],
  });
  const queue = new Queue('invoices', { connection });
  const events = new QueueEvents('invoices', { connection });
  try {
    const add = (customerId: string, n: number) => queue.add('send', { customerId, n });
    const jobs = [await add('a', 0)];
    await until('the first', () => started.length === 1);
    jobs.push(await add('a', 1), await add('a', 2), await add('b', 3));
    // The job of customer b runs in the only free worker slot, although two blocked jobs of customer a were queued earlier.
    expect(await jobs[3]!.waitUntilFinished(events)).toBe(3);
    await until('a delay', () => jobs[1]!.isDelayed());
    expect(started).toEqual([0, 3]);
    first.open();
    const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events) as Promise<unknown>));
    expect(results).toEqual([0, 1, 2, 3]);
    expect((await queue.getJob(jobs[1]!.id!))!.attemptsMade).toBe(1);
  } finally {
    first.open();
    await events.close();
    await queue.close();
  }
});

it('BullMQ: a job whose attempt fails in an outage of the lock store is retried', async () => {
  const send = jest.fn();
  const InvoiceProcessor = await recipe('InvoiceProcessor', { send });
  const { invoiceQueue } = await run(blockWith(GUIDE, 'invoiceQueue'));
  const backend = new TestLockBackend();
  const connection = { host: redis.host, port: redis.port };
  const app = await boot({
    imports: [LockModule.forRoot({ backend }), BullModule.forRoot({ connection, prefix: 'outage' }), invoiceQueue],
    providers: [InvoiceProcessor],
  });
  const queue = app.get<Queue>(getQueueToken('invoices'));

  backend.goDown();
  const { id } = await queue.add('send', { customerId: 'a' });
  await until('a failed attempt', async () => (await queue.getJob(id!))!.attemptsMade > 0);
  expect(send).not.toHaveBeenCalled();

  backend.comeUp();
  await until('the retry', () => send.mock.calls.length === 1, 60_000);
});

it('ticket: the request releases its lock if detach() fails', async () => {
  const { ExportService } = await run(blockWith(GUIDE, 'class ExportService '));
  const locks = (await boot({ imports: [locked()] })).get(LockService);
  jest.spyOn(locks, 'detach').mockRejectedValue(new LockUnavailableError('The store is too slow'));

  await expect(new ExportService(locks).start('8')).rejects.toThrow('The store is too slow');
  expect(await locks.run('document:8', () => 'acquired')).toBe('acquired');
});

it('ticket: the lock of a request lasts until its job has ended, though a worker dies and a try fails', async () => {
  const block = blocks.find(({ text }) => text.includes('class ExportService '));
  const quickly = "@Processor('exports', { stalledInterval: 500 })";
  const replace = { "@Processor('exports')": quickly, 'backoff: 5_000': 'backoff: 100' };
  const { ExportService, ExportProcessor } = await run(block!, { replace });
  const tries: string[] = [];
  const hang = gate();
  const proxy = await startProxy(redis);
  const work = async () => {
    tries.push('try');
    if (tries.length === 1) await hang.passed;
    if (tries.length === 2) throw new Error('503');
  };
  Object.assign(ExportProcessor.prototype as object, { export: work });
  const connection = { host: redis.host, port: redis.port };
  const start = (url: string, provider: never) =>
    boot({
      imports: [
        LockModule.forRoot({ backend: redisBackend(url), ttl: '1s' }),
        BullModule.forRoot({ connection }),
        BullModule.registerQueue({ name: 'exports' }),
      ],
      providers: [provider],
    });
  const events = new QueueEvents('exports', { connection });
  try {
    await start(proxy.url, ExportProcessor as never);
    const app = await start(redis.url, ExportService as never);
    const job = await app.get(ExportService).start('7');
    await until('the first try', () => tries.length === 1);
    // Drops the first worker's Redis traffic in both directions, so that the worker appears dead to the other instances.
    proxy.drop('both');
    await redis.command('del', `bull:exports:${job.id}:lock`);
    await start(redis.url, ExportProcessor as never);
    const ended = job.waitUntilFinished(events) as Promise<unknown>;
    const locks = app.get(LockService);
    await until('the second try', () => tries.length > 1);
    expect(await locks.tryAcquire('document:7')).toBeNull();
    await ended;
    expect(tries).toHaveLength(3);
    await locks.run('document:7', () => undefined);
  } finally {
    hang.open();
    await proxy.restore();
    closeLater(proxy); // the proxy must stay open until the applications have closed
    await events.close();
  }
});

it('webhook: an event that arrives three times ships once', async () => {
  const shipped: string[] = [];
  let isWaiting = false;
  void contended('nestlock:ship-on-payment:evt_1').then(() => (isWaiting = true));
  const ship = async ({ orderId }: { orderId: string }) => {
    shipped.push(orderId);
    await until('the other', () => isWaiting || shipped.length > 1);
  };
  const PaymentWebhook = await recipe('PaymentWebhook', { ship });
  const start = () => serve({ imports: [locked()], controllers: [PaymentWebhook] });
  const urls = [await start(), await start()].map(({ url }) => url);
  const post = async (i: number) => {
    const body = JSON.stringify({ id: 'evt_1', orderId: '7' });
    const headers = { 'Content-Type': 'application/json' };
    return (await fetch(`${urls[i]}/webhooks/payment`, { method: 'POST', headers, body })).status;
  };
  expect(await Promise.all([post(0), post(1)])).toEqual([200, 200]);
  expect(await post(0)).toBe(200);
  expect(shipped).toEqual(['7']);
});

it('webhook: a second handler of the same event runs only if its key names another operation', async () => {
  const handled: string[] = [];
  const receive = async (name: string, replace: Record<string, string> = {}) => {
    const PaymentWebhook = await recipe('PaymentWebhook', { ship: () => handled.push(name) }, replace);
    const app = await boot({ imports: [locked()], controllers: [PaymentWebhook] });
    await app.get(PaymentWebhook).receive({ id: 'evt_2', orderId: '7' });
  };

  await receive('shipping');
  await receive('billing with the same key');
  await receive('billing', { 'ship-on-payment': 'bill-on-payment' });
  expect(handled).toEqual(['shipping', 'billing']);
});

expectAllToHaveRun('recipes');
