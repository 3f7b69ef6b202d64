// Tests what the table of sql-data.md says about a paused holder, and the services of sample-app/payments.
// fencing.test.ts tests the table's row for work outside the database.
import type { Type } from '@nestjs/common';
import { getLockServiceToken, LockLostError, LockService } from 'nestlock';
import { DataSource, type QueryRunner } from 'typeorm';
import { boot, closeLater, gate } from '../nest/support';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { until } from '../support/servers/until';
import { Account, balanceOf, openAccounts } from './accounts';
import { loadLedgerModules } from './ledger-modules';
import { type Block, example, exampleFile } from './pages';
import { run } from './run';

const ROW_LOCK = example('database-locks', 'pessimistic_write');
const WITHIN = example('transactions', 'findOneByOrFail');

/** Turns the top-up into a payout, which the balance can refuse. The page warns against that order. */
const PAYOUT_BEFORE_DEBIT = {
  'await tx.findOneByOrFail': 'const account = await tx.findOneByOrFail',
  'await tx.increment': "if (account.balance < amount) throw new Error('Too little money'); await tx.decrement",
};

/** Follows the comment for MySQL in the entity. */
const BINARY_IDS = {
  "@PrimaryColumn() // in MySQL, pass { collation: 'utf8mb4_bin' }": "@PrimaryColumn({ collation: 'utf8mb4_bin' }) //",
};

/** Loads the files of sample-app/payments. */
async function loadPayments(type: string, topUpChanges: Record<string, string>) {
  const payoutChanges = type === 'mysql' ? BINARY_IDS : {};
  const { Payout } = await run(exampleFile('payments', 'payout.entity.ts'), { replace: payoutChanges });

  const modules = { './account.entity.js': { Account }, './payout.entity.js': { Payout } };
  const { TopUpService } = await run(exampleFile('payments', 'top-up.service.ts'), { modules, replace: topUpChanges });
  const { PayoutService } = await run(exampleFile('payments', 'payout.service.ts'), { modules });
  return { Payout, TopUpService, PayoutService };
}

const DATABASES = [
  {
    type: 'postgres',
    start: startPostgres,
    sessionId: 'SELECT pg_backend_pid() AS id',
    endSession: (id: number) => `SELECT pg_terminate_backend(${id})`,
    waiters: "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'",
  },
  {
    type: 'mysql',
    start: startMariaDb,
    sessionId: 'SELECT CONNECTION_ID() AS id',
    endSession: (id: number) => `KILL ${id}`,
    waiters: "SHOW GLOBAL STATUS WHERE variable_name = 'Innodb_row_lock_current_waits' AND value > 0",
  },
] as const;

describe.each(DATABASES)('in $type', ({ type, start, sessionId, endSession, waiters }) => {
  let server: { url: string; query(sql: string): Promise<object[]>; stop(): Promise<void> };

  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server?.stop());

  /** Boots the modules of sql-data.md and the payment services, as one instance. */
  async function startInstance(replace: Record<string, string> = {}) {
    const AppModule = await loadLedgerModules(type, server.url);
    const { Payout, TopUpService, PayoutService } = await loadPayments(type, replace);
    const dataSource = await openAccounts(type, server.url, Payout);
    const providers = [TopUpService as Type, PayoutService as Type, { provide: DataSource, useValue: dataSource }];
    const app = await boot({ imports: [AppModule], providers });
    closeLater({ close: () => dataSource.destroy() });

    const locks = app.get<LockService>(getLockServiceToken('ledger'));
    const withdraw = (block: Block, amount: number) =>
      run(block, { context: { dataSource, locks, Account, id: '7', amount } });
    return {
      dataSource,
      withdraw,
      leases: app.get(LockService),
      topUps: app.get(TopUpService),
      payouts: app.get(PayoutService),
    };
  }

  /** Pauses the instance's next write of an account, after the read that precedes it. */
  function pauseBeforeWrite(dataSource: DataSource) {
    const resumed = gate();
    const session = new Promise<number>((resolve) => {
      const beforeUpdate = async ({ queryRunner }: { queryRunner: QueryRunner }) => {
        const [{ id }] = await queryRunner.query(sessionId);
        resolve(id);
        await resumed.passed;
      };
      dataSource.subscribers.push({ beforeUpdate });
    });
    return { session, resume: resumed.open };
  }

  const untilOneWaits = () => until('a waiting caller', async () => (await server.query(waiters)).length > 0);

  describe.each([
    { name: 'SELECT … FOR UPDATE', block: ROW_LOCK },
    { name: 'acquireWithin', block: WITHIN },
  ])('a paused holder of $name', ({ block }) => {
    /** Pauses a withdrawal of 30, and starts a withdrawal of 5 on another instance. */
    async function withdrawTwice() {
      const first = await startInstance();
      const second = await startInstance();
      const pause = pauseBeforeWrite(first.dataSource);
      const paused = Promise.allSettled([first.withdraw(block, 30)]);
      const session = await pause.session;

      const next = second.withdraw(block, 5);
      await untilOneWaits();
      return { paused, next, session, resume: pause.resume, balance: () => balanceOf(second.dataSource) };
    }

    it('keeps the lock, and loses no update', async () => {
      const { paused, next, resume, balance } = await withdrawTwice();

      resume();
      await Promise.all([paused, next]);

      expect(await balance()).toBe(65);
    });

    it('writes nothing after the database has ended its transaction', async () => {
      const { paused, next, session, resume, balance } = await withdrawTwice();

      await server.query(endSession(session));
      await next;
      resume();

      expect(await paused).toMatchObject([{ status: 'rejected' }]);
      expect(await balance()).toBe(95);
    });
  });

  it('a row lock does not wait for acquireWithin, so mixing them loses an update', async () => {
    const first = await startInstance();
    const second = await startInstance();
    const pause = pauseBeforeWrite(first.dataSource);
    const paused = first.withdraw(WITHIN, 30);
    await pause.session;

    await second.withdraw(ROW_LOCK, 5);
    pause.resume();
    await paused;

    expect(await balanceOf(second.dataSource)).toBe(70);
  });

  describe('work inside and outside the database', () => {
    it('charges and credits each payment once on two instances', async () => {
      const instances = [await startInstance(), await startInstance()];
      const chargeCard = jest.fn();
      for (const { topUps } of instances) topUps.chargeCard = chargeCard;
      const payments = ['a', 'b', 'c', 'd'];

      await Promise.all(instances.flatMap(({ topUps }) => payments.map((payment) => topUps.topUp(payment, '7', 10))));

      expect(chargeCard).toHaveBeenCalledTimes(4);
      expect(await balanceOf(instances[0]!.dataSource)).toBe(140);
    });

    it('in the order of a top-up, makes four payouts of 60 from a balance of 100', async () => {
      const instances = [await startInstance(PAYOUT_BEFORE_DEBIT), await startInstance(PAYOUT_BEFORE_DEBIT)];
      const payOut = jest.fn();
      for (const { topUps } of instances) topUps.chargeCard = payOut;

      await Promise.allSettled([0, 1, 2, 3].map((i) => instances[i % 2]!.topUps.topUp(`payout-${i}`, '7', 60)));

      expect(payOut).toHaveBeenCalledTimes(4);
      expect(await balanceOf(instances[0]!.dataSource)).toBe(40);
    });

    it('is not overwritten by a concurrent withdrawal', async () => {
      const first = await startInstance();
      const second = await startInstance();
      const pause = pauseBeforeWrite(first.dataSource);
      const withdrawal = first.withdraw(WITHIN, 5);
      await pause.session;

      const topUp = second.topUps.topUp('beside a withdrawal', '7', 10);
      await Promise.race([topUp, untilOneWaits()]);
      pause.resume();
      await Promise.all([topUp, withdrawal]);

      expect(await balanceOf(second.dataSource)).toBe(105);
    });

    it('charges nothing for an unknown account', async () => {
      const { topUps } = await startInstance();
      topUps.chargeCard = jest.fn();

      await expect(topUps.topUp('unknown', '8', 10)).rejects.toThrow('Could not find');

      expect(topUps.chargeCard).not.toHaveBeenCalled();
    });

    it('adds an amount that is the string of a decimal column', async () => {
      const { dataSource, topUps } = await startInstance();

      await topUps.topUp('decimal', '7', '20.00');

      expect(await balanceOf(dataSource)).toBe(120);
    });

    it('repeats the charge after a lost lease, but not the credit', async () => {
      const first = await startInstance();
      const second = await startInstance();
      const charging = gate();
      const resumed = gate();
      first.topUps.chargeCard = async () => {
        charging.open();
        await resumed.passed;
      };
      second.topUps.chargeCard = jest.fn();
      const paused = first.topUps.topUp('paused', '7', 10);
      await charging.passed;

      await second.leases.free('top-up:paused'); // as if the ttl had passed
      await second.topUps.topUp('paused', '7', 10);
      resumed.open();

      await expect(paused).rejects.toThrow(LockLostError);
      expect(second.topUps.chargeCard).toHaveBeenCalledTimes(1);
      expect(await balanceOf(second.dataSource)).toBe(110);
    });
  });

  describe('a payout', () => {
    /** Starts two instances, whose calls to the provider go to `sendMoney`. */
    async function startPayouts() {
      const first = await startInstance();
      const second = await startInstance();
      await first.dataSource.query('DELETE FROM payout');

      const sendMoney = jest.fn<Promise<boolean>, [string, number]>().mockResolvedValue(true);
      first.payouts.sendMoney = sendMoney;
      second.payouts.sendMoney = sendMoney;
      const balance = () => balanceOf(second.dataSource);
      const source = first.dataSource;
      return { first: first.payouts, second: second.payouts, leases: second.leases, source, sendMoney, balance };
    }

    const ANSWERS = [
      { status: 'paid', isPaid: true, left: 40 },
      { status: 'declined', isPaid: false, left: 100 },
    ];

    it('is sent only if the balance allows it', async () => {
      const { first, second, sendMoney, balance } = await startPayouts();

      await Promise.allSettled([first, second, first, second].map((payouts, i) => payouts.payOut(`p${i}`, '7', 60)));

      expect(sendMoney).toHaveBeenCalledTimes(1);
      expect(await balance()).toBe(40);
    });

    it.each(ANSWERS)('is $status once, despite a duplicate and a retry', async ({ status, isPaid, left }) => {
      const { first, second, sendMoney, balance } = await startPayouts();
      sendMoney.mockResolvedValue(isPaid);

      const duplicates = await Promise.all([first.payOut('p', '7', 60), second.payOut('p', '7', 60)]);
      const retry = await second.payOut('p', '7', 60);

      expect([...duplicates, retry]).toEqual([status, status, status]);
      expect(sendMoney.mock.calls).toEqual([['p', 60]]);
      expect(await balance()).toBe(left);
    });

    it.each(ANSWERS)('keeps the amount after a timeout, until a retry is $status', async ({ status, isPaid, left }) => {
      const { first, second, sendMoney, balance } = await startPayouts();
      sendMoney.mockRejectedValueOnce(new Error('timeout')).mockResolvedValue(isPaid);

      await expect(first.payOut('p', '7', 60)).rejects.toThrow('timeout');
      expect(await balance()).toBe(40);

      expect(await second.payOut('p', '7', 60)).toBe(status);
      expect(await balance()).toBe(left);
    });

    it.each(ANSWERS)('is settled once as $status, beside a paused call', async ({ isPaid, left }) => {
      const { first, second, leases, sendMoney, balance } = await startPayouts();
      const resumed = gate();
      sendMoney.mockReturnValueOnce(resumed.passed.then(() => isPaid)).mockResolvedValue(isPaid);
      const paused = first.payOut('p', '7', 60);
      await until('the call to the provider', () => sendMoney.mock.calls.length > 0);

      await leases.free('payout:p'); // as if the ttl had passed
      await second.payOut('p', '7', 60);
      resumed.open();

      await expect(paused).rejects.toThrow(LockLostError);
      expect(await balance()).toBe(left);
    });

    it('compares numbers if the balance and the amount are strings of decimal columns', async () => {
      const { first, sendMoney, source } = await startPayouts();
      const afterLoad = (row: { balance?: unknown }) => void (row.balance &&= String(row.balance));
      source.subscribers.push({ afterLoad });

      await expect(first.payOut('p', '7', '1000')).rejects.toThrow('The balance is too low');
      await first.payOut('q', '7', '20');

      expect(sendMoney.mock.calls).toEqual([['q', 20]]);
    });

    it('is not subtracted again if its row was inserted for an upgrade', async () => {
      const { first, source, sendMoney, balance } = await startPayouts();
      await source.manager.insert('Payout', { paymentId: 'old', accountId: '7', amount: 60, status: 'paid' });

      expect(await first.payOut('old', '7', 60)).toBe('paid');

      expect(sendMoney).not.toHaveBeenCalled();
      expect(await balance()).toBe(100);
    });

    it('is sent for each of two ids that differ only in case', async () => {
      const { first, sendMoney, balance } = await startPayouts();

      await first.payOut('ab', '7', 10);
      await first.payOut('AB', '7', 10);

      expect(sendMoney).toHaveBeenCalledTimes(2);
      expect(await balance()).toBe(80);
    });

    it('rejects a retry with another amount', async () => {
      const { first, second, sendMoney, balance } = await startPayouts();
      sendMoney.mockRejectedValueOnce(new Error('timeout'));
      await expect(first.payOut('p', '7', 30)).rejects.toThrow('timeout');

      await expect(second.payOut('p', '7', 90)).rejects.toThrow('belongs to another account or amount');

      expect(sendMoney).toHaveBeenCalledTimes(1);
      expect(await balance()).toBe(70);
    });
  });
});
