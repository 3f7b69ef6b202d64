// Follows the messages that recommend another strategy, backend or isolation level.
import type { DynamicModule } from '@nestjs/common';
import { type Connection, createConnection, type RowDataPacket } from 'mysql2/promise';
import { DistributedLock, getLockServiceToken, type Lock, LockModule, LockService } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend, transactionOf } from 'nestlock/postgres';
import { once } from 'node:events';
import { boot, closeLater, errorOf, gate, thrownBy } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { openDataSource } from './data-source';
import {
  Counter,
  evaluate,
  expectExclusion,
  expectNoLostUpdate,
  open,
  printed,
  runsOnce,
  usePrefix,
  useServer,
} from './support';

const postgres = useServer(startPostgres);
const mariadb = useServer(startMariaDb);
const prefix = usePrefix();

const MOVE_WHOLE_KEY = /so move all code that uses the key: see .*sql-data\.md#change-the-strategy-of-a-key/;

const serviceWith = (strategy: 'lease' | 'transaction' | 'optimistic') =>
  open(postgresBackend({ url: postgres().url, strategy, ...LONG_TIMEOUT_OPTIONS }), {
    prefix: prefix(),
    waitTimeout: '5m',
  });

async function detach(locks: LockService): Promise<string> {
  const lock = await locks.acquire('stock');
  return locks.detach(lock).finally(() => lock.release());
}

it.each<[string, (locks: LockService) => Promise<unknown>]>([
  ['permits', (locks) => locks.run('stock', () => undefined, { permits: 3 })],
  ['a shared lock', (locks) => locks.run('stock', () => undefined, { mode: 'shared' })],
  ['a ticket', detach],
])('a key that needs %s moves to leases without a second holder', async (_, useFeature) => {
  const old = await serviceWith('transaction');
  const error = await errorOf(useFeature(old));
  expect(error.message).toMatch(MOVE_WHOLE_KEY);

  const ledger = await serviceWith('transaction');
  const leases = await serviceWith('lease');
  const later = await serviceWith('lease');
  const withBoth = (work: () => Promise<void>) => leases.run('stock', () => ledger.run('stock', work));
  await expectNoLostUpdate((work) => old.run('stock', work), withBoth);
  await expectNoLostUpdate(withBoth, (work) => later.run('stock', work));
});

it.each<[string, (locks: LockService) => Promise<unknown>]>([
  ['once', (locks) => runsOnce(locks, 'stock')],
  ['permits', (locks) => locks.run('stock', () => undefined, { permits: 3 })],
])('an optimistic key that needs %s moves to leases after all instances have stopped', async (_, useFeature) => {
  const old = await serviceWith('optimistic');
  const error = await errorOf(useFeature(old));
  expect(error.message).toMatch(MOVE_WHOLE_KEY);
  await old.close();

  const one = await serviceWith('lease');
  const other = await serviceWith('lease');
  await useFeature(one);
  await expectNoLostUpdate(
    (work) => one.run('stock', work),
    (work) => other.run('stock', work),
  );
});

it('one optimistic key in all code loses no update', async () => {
  const locks = await serviceWith('optimistic');
  const { message } = await errorOf(locks.run(['account:1', 'account:2'], () => undefined));
  expect(message).toContain('Use one key for the whole critical section, and in all other code');

  await postgres().query('CREATE TABLE account AS SELECT 0 AS balance');
  const add = async (lock: Lock) => {
    const { rows } = await transactionOf(lock).query('SELECT balance FROM account');
    await transactionOf(lock).query('UPDATE account SET balance = $1', [rows[0]!['balance'] + 1]);
  };
  const other = await serviceWith('optimistic');
  await Promise.all([locks.run('accounts', add), other.run('accounts', add)]);
  expect(await postgres().query('TABLE account')).toEqual([{ balance: 2 }]);
});

it('the printed module runs acquireWithin, and its key moves there without a second holder', async () => {
  const old = await serviceWith('lease');
  const { message } = await errorOf(old.acquireWithin(() => Promise.resolve([]), 'stock'));
  expect(message).toMatch(MOVE_WHOLE_KEY);

  const code = printed(message, /Import (LockModule\.forRoot\(.*\)) before/);
  const named = evaluate<DynamicModule>(code, { LockModule, postgresBackend, url: postgres().url });
  const app = await boot({ imports: [named] });
  const ledger: LockService = app.get(getLockServiceToken(printed(message, /@InjectLockService\('(\w+)'\)/)));
  const source = await openDataSource(postgres().url);

  const inTransaction = (work: () => Promise<void>) =>
    source.transaction(async (tx) => {
      await ledger.acquireWithin(tx, 'stock', { waitTimeout: '5m' });
      await work();
    });
  const leases = await serviceWith('lease');
  const withBoth = (work: () => Promise<void>) => leases.run('stock', () => inTransaction(work));
  await expectNoLostUpdate((work) => old.run('stock', work), withBoth);
  await expectNoLostUpdate(withBoth, inTransaction);
});

it('methods with "once" whose locks are transactions take both keys in one transaction', async () => {
  class Orders {
    @DistributedLock('order', { once: '1d' })
    async ship() {}
    @DistributedLock('order', { once: '1d' })
    async bill() {}
  }
  const options = { url: postgres().url, strategy: 'transaction', maxConnections: 1, ...LONG_TIMEOUT_OPTIONS } as const;
  const imports = () => [
    LockModule.forRoot({ backend: postgresBackend(options), prefix: prefix(), waitTimeout: '5m' }),
  ];
  const { message } = await errorOf(boot({ imports: imports(), providers: [Orders] }));
  expect(message).toContain('take the old key too, in the same transaction');

  const app = await boot({ imports: imports() });
  const source = await openDataSource(postgres().url);
  const counter = new Counter();
  const change = (operation: string) =>
    source.transaction(async (tx) => {
      await app.get(LockService).acquireWithin(tx, 'order');
      const { done } = await app.get(LockService).acquireWithin(tx, operation, { once: '1d' });
      if (!done) await counter.increment();
    });
  await Promise.all(['ship', 'bill', 'ship', 'bill'].map(change));
  expect(counter.value).toBe(2);
});

it("a leader runs in another module, and the first module's locks still exclude old instances", async () => {
  const old = await serviceWith('transaction');
  expect(thrownBy(() => old.lead('relay', () => undefined)).message).toContain('Use another module, with leases');

  const isLeading = gate();
  const leases = await serviceWith('lease');
  leases.lead('relay', async ({ signal }) => {
    isLeading.open();
    await once(signal, 'abort');
  });
  await isLeading.passed;
  await expectExclusion(old, await serviceWith('transaction'));
});

it('with READ COMMITTED, a transaction that has read too early loses no update if it reads again', async () => {
  await mariadb().query('CREATE TABLE account AS SELECT 0 AS balance');
  const locks = await open(mysqlBackend({ url: mariadb().url, strategy: 'transaction', ...LONG_TIMEOUT_OPTIONS }));

  async function begin(level: string) {
    const tx = await createConnection(mariadb().url);
    closeLater({ close: () => tx.end() });
    await tx.query(`SET TRANSACTION ISOLATION LEVEL ${level}`);
    await tx.beginTransaction();
    await tx.query('SELECT balance FROM account'); // too early
    return tx;
  }
  async function deposit(tx: Connection) {
    await locks.acquireWithin(tx, 'account');
    const [[account]] = await tx.query<RowDataPacket[]>('SELECT balance FROM account');
    await tx.query('UPDATE account SET balance = ?', [account!['balance'] + 1]);
    await tx.commit();
  }

  const outdated = await begin('REPEATABLE READ');
  await deposit(await begin('READ COMMITTED'));
  const { message } = await errorOf(deposit(outdated));
  await outdated.rollback();
  expect(message).toContain('you must then read the locked data again');

  const level = printed(message, /the isolation level ([A-Z]+ [A-Z]+)/);
  const advised = await begin(level);
  await deposit(await begin(level));
  await deposit(advised);
  expect(await mariadb().query('SELECT balance FROM account')).toEqual([{ balance: 3 }]);
});
