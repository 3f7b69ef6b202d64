// Runs the blocks that are marked `<!-- run: operations example -->`, in the guides to errors and leader election.
// Also tests the advice that the pages on shutdown, health checks and SQLite give without code.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Controller, Get, type INestApplication, Injectable, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Queue } from 'bullmq';
import { type Lock, LockModule, LockService, LockTimeoutError, LockUnavailableError, OncePerTick } from 'nestlock';
import { sqliteBackend } from 'nestlock/sqlite';
import { boot, closeLater, gate, log, moduleOf, serve, settle, withBackend } from '../nest/support';
import { nonEmpty } from '../support/non-empty';
import { until } from '../support/servers/until';
import { locked, redis } from './examples';
import { allPages, example } from './pages';
import { run } from './run';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-operations-'));
afterAll(() => rmSync(folder, { recursive: true }));

/** The locations of the blocks that the tests have run. */
const ran = new Set<string>();

/** Runs the block of a guide that contains `text`, and returns its exports. */
function load(guide: string, text: string, replace: Record<string, string> = {}) {
  const block = example(guide, text);
  ran.add(block.where);
  return run(block, { replace });
}

/** Loads a class of a guide, and overrides its methods with those in `work`. */
async function classOf(guide: string, name: string, work: object, replace?: Record<string, string>): Promise<Type> {
  const type = (await load(guide, `class ${name} `, replace))[name] as Type;
  Object.assign(type.prototype as object, work);
  return type;
}

/** A step of an example's work, which blocks until the test lets it finish. */
class Step {
  readonly notes: string[] = [];
  readonly #finish = gate();

  readonly work = async (): Promise<void> => {
    this.notes.push('step starts');
    await this.#finish.passed;
    await settle();
    this.notes.push('step ends');
  };

  readonly started = () => until('the first step', () => this.notes.length > 0);

  /** Closes the application, and lets the step finish only after the shutdown has begun. */
  async finishDuringShutdownOf(app: INestApplication): Promise<void> {
    const resign = jest.spyOn(app.get(LockService), 'resign');
    const closed = app.close();
    await until('the shutdown', () => resign.mock.calls.length > 0);
    await settle();

    this.#finish.open();
    await closed;
  }
}

/** Boots the provider in a module that imports a database, which closes in `onModuleDestroy`. */
function bootWithDatabase(provider: Type, { notes }: Step): Promise<INestApplication> {
  @Injectable()
  class Database {
    onModuleDestroy() {
      notes.push('database closes');
    }
  }
  const feature = moduleOf({ imports: [moduleOf({ providers: [Database] })], providers: [provider] });
  return boot({ imports: [locked(), feature] });
}

describe('errors.md', () => {
  async function start(charge: () => unknown) {
    const PaymentService = await classOf('errors', 'PaymentService', { charge }, { "'2s'": '0' });
    const { backend, locks } = withBackend();
    const app = await boot({ imports: [locks], providers: [PaymentService] });
    return { backend, payments: app.get(PaymentService) };
  }

  it('a busy lock is reported, and an outage is rethrown', async () => {
    const charge = jest.fn();
    const { backend, payments } = await start(charge);
    expect(await payments.pay('7')).toBe('paid');

    await backend.holdElsewhere('order:8');
    expect(await payments.pay('8')).toBe('busy');

    backend.goDown();
    await expect(payments.pay('9')).rejects.toThrow(LockUnavailableError);
    backend.comeUp();
    expect(charge.mock.calls).toEqual([['7']]);
  });

  it('the timeout of an inner lock is rethrown', async () => {
    const { backend, payments } = await start(function (this: { locks: LockService }) {
      return this.locks.run('account:1', () => undefined, { waitTimeout: 0 });
    });
    await backend.holdElsewhere('account:1');
    await expect(payments.pay('7')).rejects.toThrow(LockTimeoutError);
  });
});

describe('graceful-shutdown.md', () => {
  it("shutdownTimeout has not started in the application's own beforeApplicationShutdown", async () => {
    const notes: string[] = [];
    const hook = { provide: 'hook', useValue: { beforeApplicationShutdown: () => notes.push('own hook') } };
    const app = await boot({ imports: [locked()], providers: [hook] });
    jest.spyOn(app.get(LockService), 'drain').mockImplementationOnce(() => void notes.push('timeout starts'));

    await app.close();
    expect(notes).toEqual(['own hook', 'timeout starts']);
  });

  it('a long-lived lock is released at shutdown, and its holder is notified', async () => {
    const disconnect = jest.fn();
    const app = await boot({ imports: [locked()] });
    const other = (await boot({ imports: [locked()] })).get(LockService);
    const lock = await app.get(LockService).acquire('device:7', { onShutdown: 'release' });
    lock.signal.addEventListener('abort', () => disconnect('7'));
    expect(await other.tryAcquire('device:7')).toBeNull();

    await app.close();
    expect(disconnect.mock.calls).toEqual([['7']]);
    expect(await other.run('device:7', () => 'acquired')).toBe('acquired');
  });
});

it('health.md: without Terminus, the route passes while the lock is busy, and fails in an outage', async () => {
  @Controller('ready')
  class ReadyController {
    constructor(private readonly locks: LockService) {}

    @Get()
    async check() {
      await this.locks.tryRun('health', () => undefined, { label: 'health' });
    }
  }

  const { backend, locks } = withBackend();
  const { url } = await serve({ imports: [locks], controllers: [ReadyController] });
  const status = async () => (await fetch(`${url}/ready`)).status;
  expect(await status()).toBe(200);

  await backend.holdElsewhere('health');
  expect(await status()).toBe(200);

  backend.goDown();
  expect(await status()).toBe(503);
  backend.comeUp();
});

describe('leadership.md', () => {
  /** Adds a note to the step when the leader's method ends, which lets the next leader start. */
  function noteEndOf({ prototype }: Type, method: string, step: Step): void {
    const original = prototype[method] as (lock: Lock) => Promise<void>;
    prototype[method] = function (this: unknown, lock: Lock) {
      return original.call(this, lock).finally(() => step.notes.push('method ends'));
    };
  }

  /** Shuts the leader down during a step, and expects that its method ends right after that step. */
  async function expectCleanHandover(leader: INestApplication, step: Step): Promise<void> {
    await step.finishDuringShutdownOf(leader);
    expect(step.notes).toEqual(['step starts', 'step ends', 'method ends']);
    expect(log.warnings).toEqual([]);
  }

  it('a consumer finishes its job before it releases the lock, and the next leader continues', async () => {
    const step = new Step();
    const replace = { "host: 'localhost', port: 6379": `host: '${redis.host}', port: ${redis.port}` };
    const ImportConsumer = await classOf('leadership', 'ImportConsumer', { handle: step.work }, replace);
    noteEndOf(ImportConsumer, 'consume', step);
    const queue = closeLater(new Queue('imports', { connection: { host: redis.host, port: redis.port } }));
    await queue.add('first', {});
    const second = await queue.add('second', {});
    const leader = await boot({ imports: [locked()], providers: [ImportConsumer] });
    await step.started();

    await expectCleanHandover(leader, step);

    await boot({ imports: [locked()], providers: [ImportConsumer] });
    await until('the second job', () => second.isCompleted());
  });
});

it('graceful-shutdown.md: a loop finishes its step before the database closes', async () => {
  const step = new Step();

  @Injectable()
  class SearchIndexer {
    private readonly stopping = new AbortController();
    private work?: Promise<void>;

    constructor(private readonly locks: LockService) {}

    onApplicationBootstrap() {
      this.work = this.indexUntil(this.stopping.signal);
    }

    async onModuleDestroy() {
      this.stopping.abort();
      await this.work;
    }

    private async indexUntil(signal: AbortSignal) {
      while (!signal.aborted) await this.locks.tryRun('search-index', step.work);
    }
  }

  const app = await bootWithDatabase(SearchIndexer, step);
  await step.started();

  await step.finishDuringShutdownOf(app);
  expect(step.notes).toEqual(['step starts', 'step ends', 'database closes']);
});

it('sqlite.md: of two applications that share the file, one runs the tick', async () => {
  const send = jest.fn();
  const start = async () => {
    @Injectable()
    class ReportJob {
      @Cron('0 3 * * *', { timeZone: 'UTC' })
      @OncePerTick('nightly-report')
      async send() {
        send();
      }
    }

    const locks = LockModule.forRoot({ backend: sqliteBackend(join(folder, 'locks.db')) });
    return (await boot({ imports: [ScheduleModule.forRoot(), locks], providers: [ReportJob] })).get(ReportJob);
  };
  const jobs = [await start(), await start()];

  jest.spyOn(Date, 'now').mockReturnValue(Date.UTC(2027, 0, 4, 3, 0));
  await Promise.all(jobs.map((job) => job.send()));
  expect(send).toHaveBeenCalledTimes(1);
});

it('every marked block is run', () => {
  const blocks = allPages().flatMap((page) => page.blocks);
  const marked = blocks.filter(({ notes }) => notes.get('run') === 'operations example');
  expect(nonEmpty(marked, 'a marked block').filter(({ where }) => !ran.has(where))).toEqual([]);
});
