// The option `transactions` needs a `tx` that identifies the current transaction.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../../lib/core/lock-service';
import type { Transactions } from '../../../../lib/core/options';
import { TestLockBackend } from '../../../../lib/testing';
import { load } from '../../../support/orms/install';
import { DATABASES } from '../databases';
import { gate, useDatabase } from '../support';
import { LIBRARIES, type Library } from './libraries';

const REFUSAL = {
  code: 'LOCK_CONFIG',
  message: expect.stringContaining('"transactions.tx" does not identify the current transaction'),
};

beforeAll(() => load('typeorm-transactional').initializeTransactionalContext({ storageDriver: 'AUTO' }));

describe('in PostgreSQL', () => {
  let library: Library | undefined;
  afterEach(() => library?.close()); // before `useDatabase` checks for connections
  const at = useDatabase(DATABASES[0]!);

  async function open(name: keyof typeof LIBRARIES): Promise<Library> {
    library = await LIBRARIES[name]({ type: 'postgres', url: at().server.url });
    return library;
  }

  async function start(transactions: Transactions): Promise<{ locks: LockService; warnings: string[] }> {
    const warnings: string[] = [];
    const warn = (message: string): unknown => warnings.push(message);
    const locks = await at().service({ strategy: 'transaction' }, { transactions, warn });
    return { locks, warnings };
  }

  it.each<[string, (library: Library) => Transactions]>([
    [
      'one function for all transactions',
      ({ query, transactional }) => ({ tx: query, withTransaction: transactional }),
    ],
    ['a manager that was read once', ({ transactions }) => ({ ...transactions })],
    [
      'a new wrapper on every read',
      ({ query, transactional }) => ({
        get tx() {
          return (sql: string) => query(sql);
        },
        withTransaction: transactional,
      }),
    ],
  ])('%s is refused at every call, before the work', async (_, transactionsOf) => {
    const { locks } = await start(transactionsOf(await open('typeorm-transactional')));
    const work = jest.fn();

    const concurrent = ['a', 'b'].map((key) => expect(locks.run(key, work)).rejects.toMatchObject(REFUSAL));
    await Promise.all(concurrent);
    await expect(locks.run('a', work)).rejects.toMatchObject(REFUSAL);
    await expect(locks.tryRun('a', work)).rejects.toMatchObject(REFUSAL);
    await expect(locks.once('a', work, { remember: '1h' })).rejects.toMatchObject(REFUSAL);
    await expect(library!.transactional(() => locks.run('a', work))).rejects.toMatchObject(REFUSAL);
    expect(work).not.toHaveBeenCalled();
  });

  // These configurations include the three that the error recommends.
  it.each(Object.keys(LIBRARIES))('with %s, nothing is logged, and an unawaited call keeps its lock', async (name) => {
    const { transactions } = await open(name as keyof typeof LIBRARIES);
    const { locks, warnings } = await start(transactions);
    const rival = await at().service({ strategy: 'transaction' });

    const started = gate();
    let unawaited!: Promise<unknown>;
    await locks.run('order', async () => {
      unawaited = locks.run('account', async () => {
        started.open();
        await sleep(200);
        return rival.tryRun('account', () => undefined);
      });
      await started.opened;
    });

    expect(await unawaited).toMatchObject({ ran: false });
    expect(warnings).toEqual([]);
  });

  it('a TransactionHost whose adapter for tests keeps one transaction is accepted', async () => {
    const { transactions, transactional } = await open('typeorm-transactional');
    const warnings = await transactional(async () => {
      const host = { tx: transactions.tx, withTransaction: (work: any) => work(), isTransactionActive: () => true };
      const started = await start(host);
      await started.locks.run('k', () => undefined);
      return started.warnings;
    });
    expect(warnings).toEqual([]);
  });
});

it('a stub for the transactions is accepted with the test backend', async () => {
  const warn = jest.fn();
  const transactions: Transactions = { tx: {}, withTransaction: (work) => work() };
  const locks = new LockService({ backend: new TestLockBackend(), transactions, warn });
  await locks.run('k', () => undefined);
  await locks.close();
  expect(warn).not.toHaveBeenCalled();
});
