// With the option `transactions`, a late call must not use a connection that serves another request by then.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { LockModule } from 'nestlock';
import { ClsModule } from 'nestjs-cls';
import { statementsIn } from '../../../../lib/backends/sql/within/application-transaction';
import type { LockService } from '../../../../lib/core/lock-service';
import type { Transactions } from '../../../../lib/core/options';
import { boot } from '../../../nest/support';
import { installOrms } from '../../../support/orms/install';
import { ORMS } from '../../../support/orms/orms';
import { DATABASES } from '../databases';
import { closeLater, gate, useDatabase } from '../support';
import { type Begin, ownContext } from './own-context';

const REFUSAL = {
  code: 'LOCK_CONFIG',
  message: expect.stringContaining('still returns a transaction after its commit'),
};
const STRATEGY = { strategy: 'transaction' } as const;

const database = DATABASES[0]!;
const at = useDatabase(database);
const NAMES = Object.keys(ORMS[database.name]!);
const rejectsLateStatements = (name: string): boolean => /TypeORM|Prisma|Knex|Sequelize|MikroORM/.test(name);

beforeAll(installOrms);

async function open(name: string): Promise<Begin> {
  const orm = await ORMS[database.name]![name]!(at().server.url);
  closeLater(() => orm.close());
  return (callback) => orm.transaction(callback);
}

/** Returns a context that never forgets its transaction. */
function keepingContext(begin: Begin): Transactions {
  const storage = new AsyncLocalStorage<unknown>();
  return {
    get tx() {
      return storage.getStore();
    },
    withTransaction: (work) => (storage.getStore() ? work() : begin((tx) => storage.run(tx, work))),
  };
}

/** Makes a locked call in the async context of a committed transaction, while another one is open and then fails. */
async function writeLate(locks: LockService, transactions: Transactions): Promise<string[]> {
  const nested = <T>(work: () => Promise<T>): Promise<T> =>
    transactions.withTransaction(() => transactions.withTransaction(work));
  const later = await nested(async () => AsyncLocalStorage.snapshot());
  const write = () => statementsIn(transactions.tx)("INSERT INTO writes VALUES ('late')");

  const otherRequest = transactions.withTransaction(async () => {
    await later(() => locks.run('k', write));
    throw new RangeError('declined');
  });
  await expect(otherRequest).rejects.toThrow('declined');
  return at().written();
}

it.each(NAMES)('with %s, a context that forgets its transaction stores a late call', async (name) => {
  const { transactions } = ownContext(await open(name));
  const locks = await at().service(STRATEGY, { transactions });

  expect(await writeLate(locks, transactions)).toEqual(['late']);
});

it.each(NAMES.filter(rejectsLateStatements))('with %s, a context may keep its transaction', async (name) => {
  const transactions = keepingContext(await open(name));
  const locks = await at().service(STRATEGY, { transactions });

  expect(await locks.run('k', () => 'ran')).toBe('ran');
});

describe('a context that keeps its transaction', () => {
  it.each(NAMES.filter((name) => !rejectsLateStatements(name)))('is refused by open() with %s', async (name) => {
    const transactions = keepingContext(await open(name));

    await expect(at().service(STRATEGY, { transactions })).rejects.toMatchObject(REFUSAL);
  });

  it("fails the application's startup, even if its provider connects in onModuleInit", async () => {
    let begin: Begin | undefined;
    const transactions = keepingContext((callback) => begin!(callback));
    const connection = { onModuleInit: async () => (begin = await open('Drizzle')) };
    const backend = database.backend({ url: at().server.url, commandTimeout: '20s', ...STRATEGY });
    closeLater(async () => backend.close?.());

    const imports = [LockModule.forRoot({ backend, transactions })];
    await expect(boot({ imports, providers: [{ provide: 'db', useValue: connection }] })).rejects.toMatchObject(
      REFUSAL,
    );
  });

  it('is refused after the first call if the database was down at startup', async () => {
    const begin = await open('pg');
    let isDown = true;
    const transactions = keepingContext((callback) => (isDown ? Promise.reject(new Error('down')) : begin(callback)));
    const locks = await at().service(STRATEGY, { transactions });

    isDown = false;
    expect(await locks.run('k', () => 'ran')).toBe('ran');
    await expect(locks.run('k', jest.fn())).rejects.toMatchObject(REFUSAL);
  });
});

it.each([
  ['nothing', undefined],
  ['the ordinary client', { query: jest.fn() }],
])('a context that needs a request, and returns %s without one, is accepted', async (_, fallback) => {
  const begin = await open('TypeORM');
  const request = new AsyncLocalStorage<{ tx?: unknown }>();
  const transactions: Transactions = {
    get tx() {
      return request.getStore()?.tx ?? fallback;
    },
    withTransaction: (work) =>
      begin((tx) => {
        Object.assign(request.getStore() ?? {}, { tx });
        return work();
      }),
  };
  const locks = await at().service(STRATEGY, { transactions });

  for (const key of ['a', 'b']) expect(await request.run({}, () => locks.run(key, () => 'ran'))).toBe('ran');
});

it('a silent database delays the startup, but does not prevent it', async () => {
  const begin = await open('pg');
  const answered = gate();
  const { transactions } = ownContext((callback) => answered.opened.then(() => begin(callback)));
  const locks = await at().service(STRATEGY, { transactions });

  answered.open();
  expect(await locks.run('k', () => 'ran')).toBe('ran');
});

it.each(['pg', 'Drizzle', 'Prisma', 'Prisma 8'])(
  'a TransactionHost with %s stores the late call of a nested method',
  async (name) => {
    const begin = await open(name);
    const wrapWithTransaction = (_: unknown, work: () => Promise<unknown>, use: (tx: unknown) => void) =>
      begin((tx) => {
        use(tx);
        return work();
      });
    const adapter = {
      connection: {},
      optionsFactory: () => ({ getFallbackInstance: () => ({}), wrapWithTransaction }),
    };
    @Module({ imports: [ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] })] })
    class App {}
    const app = await NestFactory.createApplicationContext(App, { logger: false });
    closeLater(() => app.close());

    const transactions = app.get<TransactionHost>(TransactionHost);
    const locks = await at().service(STRATEGY, { transactions });
    expect(await writeLate(locks, transactions)).toEqual(['late']);
  },
);

describe('on a pooled client, a call from a critical section that has ended', () => {
  async function start() {
    const { transactions, begin } = ownContext(await open('pg'));
    const locks = await at().service(STRATEGY, { transactions });
    const write = () => locks.run('other', () => statementsIn(transactions.tx)("INSERT INTO writes VALUES ('late')"));
    const endedSection = () => locks.run('k', () => AsyncLocalStorage.snapshot());
    return { begin, write, endedSection };
  }

  it("leaves that critical section's transaction, which may end at any time", async () => {
    const { begin, write, endedSection } = await start();
    const request = begin(async () => {
      const later = await endedSection();
      await later(write);
      throw new RangeError('declined');
    });

    await expect(request).rejects.toThrow('declined');
    expect(await at().written()).toEqual(['late']);
  });

  it('joins a new transaction on the same client', async () => {
    const { begin, write, endedSection } = await start();
    const later = await endedSection();
    const request = later(begin, async () => {
      await write();
      throw new RangeError('declined');
    });

    await expect(request).rejects.toThrow('declined');
    expect(await at().written()).toEqual([]);
  });
});
