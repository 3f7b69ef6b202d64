// Ends a request of "Disconnects and timeouts" early, in each way and at each moment, while another instance changes the same account.
import { setTimeout as sleep } from 'node:timers/promises';
import { ClsPluginTransactional } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { type NestInterceptor, RequestTimeoutException } from '@nestjs/common';
import { ClsModule } from 'nestjs-cls';
import { lastValueFrom, of, type SchedulerLike, timeout, timer } from 'rxjs';
import { DataSource } from 'typeorm';
import { contended, gate, piping } from '../../nest/support';
import { startMariaDb } from '../../support/servers/mariadb';
import { startPostgres } from '../../support/servers/postgres';
import { until } from '../../support/servers/until';
import {
  type Bank,
  type BankOptions,
  type Database,
  KEY,
  limitStatement,
  openTables,
  startBank,
  type Tables,
} from './bank';

const DATABASES = [
  { type: 'postgres', start: startPostgres },
  { type: 'mariadb', start: startMariaDb },
] as const;

/** The interceptors that end a request when the scheduler is flushed. */
const ENDINGS = {
  "the page's timeout": (_, pageTimeout) => pageTimeout,
  'a fallback value': (scheduler) => piping(timeout({ first: 1, scheduler, with: () => of('later') })),
  'Promise.race': (scheduler) => ({
    async intercept(_, next) {
      const expired = lastValueFrom(timer(1, scheduler)).then(() => Promise.reject(new RequestTimeoutException()));
      return of(await Promise.race([lastValueFrom(next.handle()), expired]));
    },
  }),
  'an early response': (scheduler) =>
    piping((result) => {
      result.subscribe({ error: () => undefined });
      return timer(1, scheduler);
    }),
  'a disconnect': () => piping((result) => result),
} satisfies Record<string, (scheduler: SchedulerLike, pageTimeout: NestInterceptor) => NestInterceptor>;
type Ending = keyof typeof ENDINGS;

const MOMENTS = ['the wait for the lock', 'between statements', 'a blocked statement', 'the commit'] as const;
type Moment = (typeof MOMENTS)[number] | 'a statement that the database cancels';

/** Does not pass an unsubscription on. */
const logger: NestInterceptor = { intercept: async (_, next) => of(await lastValueFrom(next.handle())) };

const PLACEMENTS: Record<string, NonNullable<BankOptions['arrange']>> = {
  global: (ending) => ({ global: [ending], controller: [] }),
  'global, outside a global logger': (ending) => ({ global: [ending, logger], controller: [] }),
  "global, outside the controller's logger": (ending) => ({ global: [ending], controller: [logger] }),
  'on the controller': (ending) => ({ global: [], controller: [ending] }),
  'on the controller, inside a logger': (ending) => ({ global: [logger], controller: [ending] }),
  'on the controller, outside a logger': (ending) => ({ global: [], controller: [ending, logger] }),
};

const VARIANTS: Record<string, BankOptions> = {
  'as on the page': { hasTransactionLock: true },
  'with the lease alone': {},
  'with the default scope': { replace: { ", { scope: 'method' }": '' } },
  'called by an unlocked route': {
    replace: { "@Post(':id/deposits')": "@Post(':id/deposits') route() { return this.deposit(7); }" },
  },
  'with @Transactional()': {
    replace: {
      'import { DataSource }':
        "import { Transactional, TransactionHost } from '@nestjs-cls/transactional'; import { DataSource }",
      'dataSource: DataSource': 'host: TransactionHost',
      'async deposit': '@Transactional() async deposit',
      'this.dataSource.transaction': '((work) => work(this.host.tx))',
    },
    imports(database) {
      const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
      return [ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ imports: [database], adapter })] })];
    },
  },
};

describe.each(DATABASES)('in $type', ({ type, start }) => {
  let server: { url: string; stop(): Promise<void> };
  let database: Database;
  let tables: Tables;
  let bank: Bank;
  let other: Bank;
  let ending: Ending;

  beforeAll(async () => {
    server = await start();
    database = { type, url: server.url };
    tables = await openTables(database);
  });
  afterAll(async () => {
    await tables?.source.destroy();
    await server?.stop();
  });

  /** Makes the next request of `bank` stop at this moment. */
  async function pauseAt(moment: Moment): Promise<{ reached: Promise<void>; resume(): unknown }> {
    const resumed = gate();
    switch (moment) {
      case 'the wait for the lock': {
        const lock = await other.locks.acquire(KEY);
        return { reached: contended(`nestlock:${KEY}`), resume: () => lock.release() };
      }
      case 'between statements':
        return { reached: bank.before('INSERT', () => resumed.passed), resume: resumed.open };
      case 'the commit':
        return { reached: bank.before('COMMIT', () => resumed.passed), resume: resumed.open };
      case 'a blocked statement':
        return { reached: bank.before('UPDATE'), resume: await tables.block('account') };
      case 'a statement that the database cancels': {
        const unblock = await tables.block('deposit');
        const isCancelled = bank.before('ROLLBACK');
        const reached = bank.before('INSERT', (runner) => runner.query(limitStatement(database, 1)));
        return { reached, resume: () => isCancelled.then(unblock) };
      }
    }
  }

  /** Ends a request at this moment, and makes a deposit on the other instance. Returns the number of committed deposits. */
  async function interruptAt(moment: Moment): Promise<number> {
    await tables.reset();
    const { reached, resume } = await pauseAt(moment);
    const client = new AbortController();
    const response = bank.deposit(client.signal);
    await reached;
    if (ending === 'a disconnect') client.abort();
    else bank.scheduler.flush();
    await Promise.allSettled([response]);

    // If the lock is released too early, the other instance reads the old balance during this pause.
    const hasWaited = contended(`nestlock:${KEY}`).then(() => sleep(15));
    const hasRead = other.before('UPDATE');
    const otherResponse = other.deposit();
    await Promise.race([hasWaited, hasRead]);
    await resume();
    const status = await otherResponse;
    await bank.untilIdle();

    const { balance, deposits } = await tables.totals();
    expect({ ending, moment, status, balance }).toEqual({ ending, moment, status: 201, balance: deposits });
    return deposits;
  }

  async function expectNoOpenTransaction(): Promise<void> {
    const query =
      type === 'postgres'
        ? "SELECT query FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'"
        : 'SELECT trx_id FROM information_schema.innodb_trx WHERE trx_query IS NULL';
    await until('the end of all transactions', async () => (await tables.source.query(query)).length === 0);
  }

  describe.each(Object.entries(VARIANTS))('the method %s', (_, variant) => {
    it.each(Object.entries(PLACEMENTS))('commits all writes or none if the timeout is %s', async (_name, place) => {
      const arrange = (pageTimeout: NestInterceptor) =>
        place({ intercept: (...call) => ENDINGS[ending](bank.scheduler, pageTimeout).intercept(...call) });
      other = await startBank(database);
      bank = await startBank(database, { ...variant, arrange });

      for (ending of Object.keys(ENDINGS) as Ending[]) {
        for (const moment of MOMENTS) {
          // A method that has started always commits. A waiting request may be cancelled.
          const expected = moment === 'the wait for the lock' ? [1, 2] : [2];
          expect(expected).toContain(await interruptAt(moment));
        }
      }

      ending = "the page's timeout";
      expect(await interruptAt('a statement that the database cancels')).toBe(1);
      await expectNoOpenTransaction();
    });
  });
});
