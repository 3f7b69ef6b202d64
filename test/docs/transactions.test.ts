import { Module } from '@nestjs/common';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { getLockServiceToken, type LockService } from 'nestlock';
import { ClsModule } from 'nestjs-cls';
import { DataSource } from 'typeorm';
import { boot } from '../nest/support';
import { Account, balanceOf, openAccounts, openConnections } from './accounts';
import { keysOf, load, locked, postgres, toClose } from './examples';
import { example } from './pages';
import { expectAllToHaveRun } from './run';

let dataSource: DataSource;

beforeEach(async () => {
  dataSource = await openAccounts('postgres', postgres.url);
  toClose.push(() => dataSource.destroy());
});

/** A minimal fake of Prisma's client. test/backends/sql/orms.test.ts uses the real client. */
const prisma = {
  $transaction: (work: (tx: object) => Promise<unknown>) =>
    dataSource.transaction((manager) =>
      work({
        $queryRawUnsafe: (sql: string, ...values: unknown[]) => manager.query(sql, values),
        $executeRawUnsafe: async (sql: string, ...values: unknown[]) => void (await manager.query(sql, values)),
        account: {
          findUniqueOrThrow: ({ where }: any) => manager.findOneByOrFail(Account, where),
          update: ({ where, data }: any) => manager.update(Account, where, data),
        },
      }),
    ),
};

/** Boots the module that the guide links to, and returns the service of its named module. */
async function ledgerLocks(): Promise<LockService> {
  const { AppModule } = await load(example('transactions', 'class AppModule'));
  const app = await boot(AppModule);
  return app.get<LockService>(getLockServiceToken('ledger'));
}

/** Runs the example that contains `text` for the account 7. */
function runExample(text: string, values: object): Promise<unknown> {
  const context = { dataSource, prisma, Account, id: '7', ...values };
  return load(example('transactions', text), {}, { context });
}

it.each(['findOneByOrFail', 'prisma.$transaction'])('%s: no update is lost', async (text) => {
  const locks = await ledgerLocks();
  const spend = (amount: number) => runExample(text, { locks, amount });
  await openConnections(dataSource, 8);
  await Promise.all([1, 1, 1, 1, 1, 1, 1, 1].map(spend));
  expect(await balanceOf(dataSource)).toBe(92);
});

it('lock and data are one transaction', async () => {
  const { ledgerLockModule, LedgerService } = await load(example('transactions', 'inject: [TransactionHost]'));
  const { OrderService } = await load(example('transactions', '@Transactional()'));
  const source = { provide: DataSource, useValue: dataSource };
  @Module({ providers: [source], exports: [source] })
  class Database {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
  const plugins = [new ClsPluginTransactional({ imports: [Database], adapter })];
  const app = await boot({
    imports: [ClsModule.forRoot({ global: true, plugins }), locked(), ledgerLockModule],
    providers: [OrderService, LedgerService],
  });
  expect(await keysOf(() => app.get<any>(OrderService).cancel('7'))).toEqual(['order:7']);
  expect(await keysOf(() => app.get<any>(LedgerService).withdraw('8', 5))).toEqual(['account:8']);
  expect(app.get(TransactionHost).isTransactionActive()).toBe(false);
});

expectAllToHaveRun('transactions');
