// Follows the messages about the locks of handlers.
import type { CallHandler, ExecutionContext, NestInterceptor, PipeTransform, Type } from '@nestjs/common';
import { Controller, Get, NotFoundException, Param, UseInterceptors } from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import type { DistributedLockOptions, LockModuleOptions, RunOptions } from 'nestlock';
import { DistributedLock, LockModule, LockService } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { setTimeout as sleep } from 'node:timers/promises';
import { Pool } from 'pg';
import { concatMap, finalize, of } from 'rxjs';
import { closeLater, contended, errorOf, get, log, piping, serve, thrownBy } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import { until } from '../support/servers/until';
import { Counter, evaluate, printed, stacked, takeWarning, usePrefix, useServer } from './support';

const redis = useServer(startRedis);
const postgres = useServer(startPostgres);
const prefix = usePrefix();

function lockModule(options: Partial<LockModuleOptions> = {}) {
  const backend = redisBackend({ url: redis().url, ...LONG_TIMEOUT_OPTIONS });
  return LockModule.forRoot({ backend, prefix: prefix(), waitTimeout: '5m', ...options });
}

async function statusesOf(url: string, paths: readonly string[]): Promise<number[]> {
  const answers = await Promise.all(paths.map((path) => get(`${url}/${path}`).answer));
  return answers.map(({ status }) => status);
}

let committed: number;
beforeEach(() => {
  committed = 0;
});

/** Commits the value that the handler returns. */
const commit = piping((result) =>
  result.pipe(
    concatMap(async (value) => {
      await sleep(30);
      committed = value as number;
    }),
  ),
);

it.each([
  ["scope: 'request'", 'stock:{0}', { scope: 'request' }],
  ['an unknown parameter', 'stock:{params.id}', {}],
] as const)('a key from the request sells an item once, after the error for %s', async (_, key, options) => {
  let stock = 1;
  class StockPipe implements PipeTransform<string, number> {
    transform(id: string) {
      if (String(Number(id)) !== id) throw new NotFoundException(); // as the message says
      return stock;
    }
  }
  const controllerWith = (template: string, lockOptions: DistributedLockOptions): Type => {
    @Controller()
    class Sales {
      @Get(':id')
      @stacked(DistributedLock(template, lockOptions))
      async sell(@Param('id', StockPipe) available: number) {
        if (available === 0) throw new NotFoundException();
        await sleep(30);
        stock = available - 1;
      }
    }
    return Sales;
  };

  const { message } = thrownBy(() => controllerWith(key, options));
  expect(message).toContain('Reject all spellings of an id but one');
  const placeholder = printed(message, /(\{req\.params\.[^}]+\})/).replace('…', 'id');

  const controllers = [controllerWith(`stock:${placeholder}`, { scope: 'request' })];
  const { url } = await serve({ imports: [lockModule()], controllers });
  const statuses = await statusesOf(url, ['7', '7', '07', '007']);
  expect(statuses.sort()).toEqual([200, 404, 404, 404]);
});

describe('with globalInterceptor: false, a global interceptor that commits', () => {
  const controllerWith = (...decorators: unknown[]): Type => {
    @Controller()
    class Deposits {
      @Get()
      @stacked(...decorators, DistributedLock('account'))
      async deposit() {
        return committed + 1;
      }
    }
    return Deposits;
  };
  const providers = [{ provide: APP_INTERCEPTOR, useValue: commit }];
  const withoutInterceptor = () => [lockModule({ globalInterceptor: false })];

  it.each([
    ['remove the option', () => ({ imports: [lockModule()], controllers: [controllerWith()], providers })],
    [
      'move that interceptor to each controller that needs it',
      () => ({ imports: withoutInterceptor(), controllers: [controllerWith(UseInterceptors(commit))] }),
    ],
  ])('loses no update after the remedy "%s"', async (remedy, advised) => {
    await serve({ imports: withoutInterceptor(), controllers: [controllerWith()], providers });
    const warning = takeWarning();
    expect(warning).toContain(remedy);
    expect(warning).toContain(
      "If no interceptor commits, and no interceptor or pipe reads or writes the locked data, set scope: 'method'",
    );

    const { url } = await serve(advised());
    await statusesOf(url, ['', '', '']);
    expect(committed).toBe(3);
    expect(log.warnings).toEqual([]);
  });
});

it('a handler whose lock is a transaction loses no update after its commit has moved into the method', async () => {
  const imports = () => [
    lockModule({ backend: postgresBackend({ url: postgres().url, strategy: 'transaction', ...LONG_TIMEOUT_OPTIONS }) }),
  ];

  @Controller()
  class Before {
    @Get()
    @UseInterceptors(commit)
    @DistributedLock('account', { scope: 'handler' })
    async deposit() {}
  }
  const error = await errorOf(serve({ imports: imports(), controllers: [Before] }));
  expect(error.message).toContain(
    'Move the reads and writes of its pipes and interceptors into the method, and remove "scope".',
  );

  const counter = new Counter();
  @Controller()
  class After {
    @Get()
    @DistributedLock('account')
    deposit() {
      return counter.increment();
    }
  }
  const { url } = await serve({ imports: imports(), controllers: [After] });
  await statusesOf(url, ['', '', '']);
  expect(counter.value).toBe(3);
});

describe("after the error for a call that cannot borrow its handler's lock", () => {
  type Call = (locks: LockService, work: () => Promise<void>) => Promise<unknown>;

  const run =
    (options: RunOptions = {}): Call =>
    (locks, work) =>
      locks.run('account', work, options);

  const acquire: Call = async (locks, work) => {
    const lock = await locks.acquire('account');
    await work().finally(() => lock.release());
  };

  interface Program {
    readonly handler: DistributedLockOptions;
    readonly call: Call;
    /** Whether an outer interceptor commits the handler's result. Default: true. */
    readonly commits?: boolean;
  }

  describe.each(['an interceptor', 'a pipe'] as const)('in %s', (caller) => {
    /** Sends three concurrent deposits. Returns their statuses, and the number of the calls that were counted. */
    async function depositThrice({ handler, call, commits = true }: Program) {
      const audits = new Counter();
      const audit = async (value: unknown): Promise<unknown> => {
        await call(locks, () => audits.increment());
        return value;
      };
      const isPipe = caller === 'a pipe';
      const interceptors = [...(commits ? [commit] : []), ...(isPipe ? [] : [piping(concatMap(audit))])];
      const pipes = isPipe ? [{ transform: audit }] : [];

      @Controller()
      class Deposits {
        @Get(':id')
        @UseInterceptors(...interceptors)
        @stacked(DistributedLock('account', { scope: isPipe ? 'request' : 'handler', ...handler }))
        async deposit(@Param('id', ...pipes) _id: string) {
          if (commits) return committed + 1;

          const before = committed;
          await sleep(30);
          committed = before + 1;
          return committed;
        }
      }
      const { app, url } = await serve({ imports: [lockModule()], controllers: [Deposits] });
      const locks: LockService = app.get(LockService);

      const statuses = await statusesOf(url, ['7', '7', '7']);
      return { statuses, audits: audits.value };
    }

    const USE_RUN = 'In an interceptor or pipe, use run() without "minHold".';
    const SAME_LOCK = `If the call needs a stronger mode or fewer "permits", give the handler's lock the same.`;
    const METHOD_SCOPE = "set scope: 'method' on the handler's lock";

    it.each<[string, string, Program, Partial<Program>]>([
      ['acquire() becomes run()', USE_RUN, { handler: {}, call: acquire }, { call: run() }],
      ['minHold is removed', USE_RUN, { handler: {}, call: run({ minHold: 1 }) }, { call: run() }],
      ['the handler gets the stronger mode', SAME_LOCK, { handler: { mode: 'shared' }, call: run() }, { handler: {} }],
      [
        'the handler gets the same permits',
        SAME_LOCK,
        { handler: { permits: 3 }, call: run({ permits: 1 }) },
        { handler: { permits: 1 } },
      ],
      [
        "the handler gets scope: 'method'",
        METHOD_SCOPE,
        { handler: {}, call: acquire, commits: false },
        { handler: { scope: 'method' } },
      ],
    ])('no update is lost if %s', async (_, remedy, program, change) => {
      expect(await depositThrice(program)).toEqual({ statuses: [500, 500, 500], audits: 0 });
      expect(log.errors.splice(0)).toEqual(Array(3).fill(expect.stringContaining(remedy)));

      committed = 0;
      expect(await depositThrice({ ...program, ...change })).toEqual({ statuses: [200, 200, 200], audits: 3 });
      expect(committed).toBe(3);
      expect([...log.warnings, ...log.errors]).toEqual([]);
    });
  });
});

it("scope: 'method' loses no update behind an interceptor that only responds early", async () => {
  const counter = new Counter();
  const respondEarly = piping((result) => {
    result.subscribe();
    return of('accepted');
  });
  async function deploy(options: DistributedLockOptions) {
    @Controller()
    class Deposits {
      @Get()
      @UseInterceptors(respondEarly)
      @stacked(DistributedLock('account', options))
      deposit() {
        return counter.increment();
      }
    }
    const { url } = await serve({ imports: [lockModule()], controllers: [Deposits] });
    return url;
  }

  await statusesOf(await deploy({}), ['']);
  await until('a warning', () => log.warnings.length > 0);
  const option = printed(takeWarning(), /reads or writes the locked data, set (scope: '\w+')/);

  await statusesOf(await deploy(evaluate(`{ ${option} }`)), ['', '', '']);
  await until('all deposits', () => counter.value === 4);
  expect(log.warnings).toEqual([]);
});

it("scope: 'request' keeps waiting requests from exhausting the pool", async () => {
  const pool = new Pool({ connectionString: postgres().url, max: 2 });
  closeLater({ close: () => pool.end() });

  /** Holds one connection during the handler, and needs a second one afterwards. */
  const transaction: NestInterceptor = {
    async intercept(_: ExecutionContext, next: CallHandler) {
      const client = await pool.connect();
      const audited = next.handle().pipe(concatMap(() => pool.query('SELECT 1').then(() => 'done')));
      return audited.pipe(finalize(() => client.release()));
    },
  };
  async function depositTwice(options: DistributedLockOptions) {
    const isWaiting = contended(`${prefix()}account`);
    @Controller()
    class Deposits {
      @Get()
      @UseInterceptors(transaction)
      @stacked(DistributedLock('account', options))
      deposit() {
        return isWaiting;
      }
    }
    const { url } = await serve({ imports: [lockModule()], controllers: [Deposits] });
    const statuses = await statusesOf(url, ['', '']);
    return statuses.sort();
  }

  expect(await depositTwice({ waitTimeout: '5s' })).toEqual([200, 423]);
  const option = printed(takeWarning(), /Set (scope: '\w+'), so that requests wait/);
  expect(await depositTwice(evaluate(`{ ${option} }`))).toEqual([200, 200]);
});
