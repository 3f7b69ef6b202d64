// Runs the examples of bullmq.md with a real BullMQ and Redis.
import { BullModule, getQueueToken } from '@nestjs/bullmq';
import type { Type } from '@nestjs/common';
import { type Job, type Queue, QueueEvents, Worker } from 'bullmq';
import { type Lock, LockModule, LockService, LockUnavailableError } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { boot, closeLater, gate } from '../nest/support';
import { startProxy } from '../support/servers/proxy';
import { type RedisServer, startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { example, exampleFile } from './pages';
import { expectAllToHaveRun, run } from './run';

let redis: RedisServer;

beforeAll(async () => {
  redis = await startRedis();
});
beforeEach(() => redis.command('flushall'));
afterAll(() => redis?.stop());

interface Invoice {
  readonly id: string;
  readonly customerId: string;
}

interface InstanceOptions {
  /** The body of the processor's `send`. */
  readonly work: (invoice: Invoice, lock: Lock | undefined) => unknown;
  /** The address of the lock store. Default: the Redis of the queue. */
  readonly lockUrl?: string;
  readonly inProcessor?: Record<string, string>;
  readonly inModule?: Record<string, string>;
}

/** Loads the processor and the root module. Each call returns new classes, as in a new process. */
async function loadAppModule({ work, lockUrl = redis.url, inProcessor, inModule }: InstanceOptions): Promise<Type> {
  const callWork = "await require('work')(invoice, this.locks.current());";
  const processor = await run(example('bullmq', 'class InvoiceProcessor'), {
    replace: { "// Do the job's work here, and await all of it.": callWork, ...inProcessor },
    modules: { work },
  });

  const { AppModule } = await run(example('bullmq', 'class AppModule'), {
    replace: {
      "'redis://localhost:6379'": `{ url: '${lockUrl}', commandTimeout: '10s' }`,
      "host: 'localhost', port: 6379": `host: '${redis.host}', port: ${redis.port}`,
      ...inModule,
    },
    modules: { './invoice.processor.js': processor },
  });
  return AppModule as Type;
}

async function startInstance(options: InstanceOptions) {
  const app = await boot(await loadAppModule(options));
  const queue = app.get<Queue>(getQueueToken('invoices'));
  const add = (id: string, customerId: string) => queue.add('send', { id, customerId });
  const reload = async (job: Job) => (await queue.getJob(job.id!))!;
  return { app, queue, add, reload };
}

function untilCompleted(queue: Queue, count: number) {
  return until(`${count} completed jobs`, async () => (await queue.getCompletedCount()) === count);
}

/** Gives each instance one slot, so that a second job must go to the other instance. */
const ONE_SLOT = { 'concurrency: 10': 'concurrency: 1' };

describe('the first example', () => {
  it('two instances send each invoice once, one at a time, despite a duplicate and a failed attempt', async () => {
    const firstAttempt = gate();
    const steps: string[] = [];
    const work = async ({ id }: Invoice) => {
      steps.push(`start ${id}`);
      if (steps.length === 1) {
        await firstAttempt.passed;
        steps.push(`fail ${id}`);
        throw new Error('The mail server is down');
      }
      await redis.command('ping');
      steps.push(`end ${id}`);
    };
    const first = await startInstance({ work, inProcessor: ONE_SLOT });
    const second = await startInstance({ work, inProcessor: ONE_SLOT });

    const failing = await first.add('1', 'ada');
    await until('the first attempt', () => steps.length === 1);
    const duplicate = await second.add('1', 'ada');
    const next = await second.add('2', 'ada');
    try {
      await until('the delay of the duplicate', () => duplicate.isDelayed());
      await until('the delay of the next invoice', () => next.isDelayed());
      expect(steps).toEqual(['start 1']);
    } finally {
      firstAttempt.open();
    }
    await untilCompleted(first.queue, 3);

    expect([
      ['start 1', 'fail 1', 'start 1', 'end 1', 'start 2', 'end 2'],
      ['start 1', 'fail 1', 'start 2', 'end 2', 'start 1', 'end 1'],
    ]).toContainEqual(steps);
    expect((await first.reload(failing)).attemptsMade).toBe(2);
    expect((await first.reload(next)).attemptsMade).toBe(1);
  });

  it('delayed jobs of one customer do not block those of others', async () => {
    const firstJob = gate();
    const started: string[] = [];
    const work = async ({ id }: Invoice) => {
      started.push(id);
      if (id === '0') await firstJob.passed;
    };
    const { queue, add } = await startInstance({ work, inProcessor: { 'concurrency: 10': 'concurrency: 2' } });

    try {
      await add('0', 'ada');
      await until('the first job', () => started.length === 1);
      await add('1', 'ada');
      await add('2', 'ada');
      await add('3', 'bob');
      await untilCompleted(queue, 1);
      expect(started).toEqual(['0', '3']);
    } finally {
      firstJob.open();
    }

    await untilCompleted(queue, 4);
    expect(started.toSorted()).toEqual(['0', '1', '2', '3']);
  });

  it('without the decorator, a duplicate repeats the work', async () => {
    const work = jest.fn();
    const inProcessor = { "@DistributedLock('send-invoice:{invoice.id}', { once: '7d' })": '' };
    const { queue, add } = await startInstance({ work, inProcessor });

    await add('1', 'ada');
    await add('1', 'ada');
    await untilCompleted(queue, 2);

    expect(work).toHaveBeenCalledTimes(2);
  });

  it('a job whose attempt fails in an outage of the lock store is retried', async () => {
    const work = jest.fn();
    const proxy = await startProxy(redis);
    const { queue, add, reload } = await startInstance({ work, lockUrl: proxy.url });
    closeLater(proxy);

    proxy.cut();
    const job = await add('1', 'ada');
    await until('a failed attempt', async () => (await reload(job)).attemptsMade > 0);
    expect(work).not.toHaveBeenCalled();

    await proxy.restore();
    await untilCompleted(queue, 1);
    expect(work).toHaveBeenCalledTimes(1);
  });

  it('after ten attempts, a job stays among the failed jobs, and can be retried', async () => {
    const work = jest.fn().mockRejectedValue(new Error('The mail server is down'));
    const { queue, add } = await startInstance({ work, inModule: { 'delay: 1_000': 'delay: 1' } });

    const job = await add('1', 'ada');
    await until('the last attempt', () => job.isFailed());
    expect(work).toHaveBeenCalledTimes(10);

    work.mockResolvedValue(undefined);
    await job.retry();
    await untilCompleted(queue, 1);
    expect(work).toHaveBeenCalledTimes(11);
  });

  describe('a shutdown', () => {
    /** Starts a job that runs until `finish()`, and then a second instance. */
    async function startSlowJob(shutdownTimeout: string) {
      const jobEnd = gate();
      let running: Lock | undefined;
      const slowWork = (_: Invoice, lock: Lock | undefined) => {
        running = lock;
        return jobEnd.passed;
      };
      const { app, add } = await startInstance({ work: slowWork, inModule: { '25s': shutdownTimeout } });
      await add('1', 'ada');
      await until('the job', () => running !== undefined);

      const repeat = jest.fn();
      const other = await startInstance({ work: repeat });
      return { app, lock: running!, finish: jobEnd.open, other, repeat };
    }

    it('waits for a running job, and records its success', async () => {
      const { app, finish, other, repeat } = await startSlowJob('2m');
      const close = jest.spyOn(Worker.prototype, 'close');

      const closed = app.close();
      await until('the worker to stop', () => close.mock.calls.length > 0).finally(finish);
      close.mockRestore();
      await closed;

      await other.add('1', 'ada');
      await untilCompleted(other.queue, 2);
      expect(repeat).not.toHaveBeenCalled();
    });

    it('repeats a job that outlasts shutdownTimeout', async () => {
      const { app, lock, finish, other, repeat } = await startSlowJob('100ms');

      // Version 11 of @nestjs/bullmq waits for its workers only after LockModule has started the timeout with this
      // call.
      app.get(LockService).drain();
      const closed = app.close();
      await until('the timeout', () => lock.signal.aborted).finally(finish);
      await closed;

      await untilCompleted(other.queue, 1);
      expect(repeat).toHaveBeenCalledTimes(1);
    });
  });
});

it('ticket: the request releases its lock if detach() fails', async () => {
  const { ExportService } = await run(exampleFile('snippets', 'export-queue.ts'));
  const backend = redisBackend({ url: redis.url, commandTimeout: '1m' });
  const locks = closeLater(new LockService({ backend }));
  jest.spyOn(locks, 'detach').mockRejectedValue(new LockUnavailableError('The store is too slow'));

  await expect(new ExportService(locks).start('8')).rejects.toThrow('The store is too slow');
  expect(await locks.run('document:8', () => 'acquired')).toBe('acquired');
});

it('ticket: the lock of a request lasts until its job has ended, though a worker dies and a try fails', async () => {
  const block = exampleFile('snippets', 'export-queue.ts');
  const quickly = "@Processor('exports', { stalledInterval: 500 })";
  const replace = { "@Processor('exports')": quickly, 'backoff: 5_000': 'backoff: 100' };
  const { ExportService, ExportProcessor } = await run(block, { replace });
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
    // Drops the first worker's Redis traffic in both directions, so that the worker appears dead to the other
    // instances.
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

expectAllToHaveRun('bullmq');
