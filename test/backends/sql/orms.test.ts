import type { LockService } from '../../../lib/core/lock-service';
import { statementsIn } from '../../../lib/backends/sql/within/application-transaction';
import { hasEnded, transactionId } from '../../../lib/core/transactions/transaction-id';
import { DATABASES } from './databases';
import { useDatabase } from './support';
import { installOrms } from '../../support/orms/install';
import { type Orm, ORMS } from '../../support/orms/orms';

beforeAll(installOrms);

describe.each(DATABASES)('transactions of mappers in $name', (database) => {
  const names = Object.keys(ORMS[database.name]!);
  const orms: Orm[] = [];
  afterEach(() => Promise.all(orms.splice(0).map((orm) => orm.close()))); // before `useDatabase` checks for leftover connections
  const at = useDatabase(database);
  let locks: LockService;

  beforeEach(async () => {
    locks = await at().service({ strategy: 'transaction', commandTimeout: '60s' }, { waitTimeout: Infinity });
    await at().query("INSERT INTO counters VALUES ('n', 0)");
  });

  async function open(name: string): Promise<Orm> {
    const orm = await ORMS[database.name]![name]!(at().server.url);
    orms.push(orm);
    return orm;
  }

  /** Increments the counter with a read, a pause and a write, so that it loses updates without a lock. */
  async function increment(query: (sql: string) => Promise<unknown>): Promise<void> {
    const [row] = (await query("SELECT number FROM counters WHERE name = 'n'")) as [{ number: number }];
    await new Promise(setImmediate);
    await query(`UPDATE counters SET number = ${row.number + 1} WHERE name = 'n'`);
  }

  const counted = async (): Promise<number> => Number((await at().query('SELECT number FROM counters'))[0]!['number']);

  it('exclude each other and run() by acquireWithin', async () => {
    const racers: Promise<unknown>[] = [];
    for (const name of names) {
      const orm = await open(name);
      for (let i = 0; i < 20; i++) {
        const work = async (tx: unknown): Promise<void> => {
          await locks.acquireWithin(tx, 'n');
          await increment(statementsIn(tx));
        };
        racers.push(orm.transaction(work));
      }
    }
    for (let i = 0; i < 20; i++) racers.push(locks.run('n', (lock) => increment((sql) => database.through(lock, sql))));
    await Promise.all(racers);
    expect(await counted()).toBe(racers.length);
  });

  it.each(names)('%s: acquireWithin allows further work after a timeout, and ends with a rollback', async (name) => {
    const orm = await open(name);
    const holder = await locks.acquire('k');
    await orm.transaction(async (tx) => {
      for (const waitTimeout of [0, 20])
        await expect(locks.acquireWithin(tx, 'k', { waitTimeout })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
      await increment(statementsIn(tx));
    });
    await holder.release();
    expect(await counted()).toBe(1);
    const failed = orm.transaction(async (tx) => {
      await locks.acquireWithin(tx, 'k');
      await increment(statementsIn(tx));
      throw new Error('mine');
    });
    await expect(failed).rejects.toThrow('mine');
    expect(await locks.run('k', counted)).toBe(1);
  });

  it.each(names)('%s: acquireWithin says whether the work was done before', async (name) => {
    const orm = await open(name);
    const perform = () =>
      orm.transaction(async (tx) => (await locks.acquireWithin(tx, `done by ${name}`, { once: '1d' })).done);
    expect([await perform(), await perform()]).toEqual([false, true]);
  });

  it.each<[string, (tx: any, work: (savepoint: unknown) => Promise<unknown>) => Promise<unknown>]>([
    ['TypeORM', (tx, work) => tx.transaction(work)],
    ['Knex', (tx, work) => tx.transaction(work)],
    ['Sequelize', (tx, work) => tx.sequelize.transaction({ transaction: tx }, work)],
  ])('%s: a savepoint has the id of its transaction, and the end of a transaction is detected', async (name, nest) => {
    const orm = await open(name);
    const perform = () =>
      orm.transaction(async (tx: any) => {
        const id = transactionId(tx);
        expect(await nest(tx, async (savepoint) => transactionId(savepoint))).toBe(id);
        expect(hasEnded(tx)).toBe(false);
        return { id, handle: (tx.getTransactionContext?.() ?? tx) as unknown };
      });
    const [first, second] = [await perform(), await perform()];
    expect(first.id).not.toBe(second.id);
    expect(hasEnded(first.handle)).toBe(true);
  });

  // MikroORM's transactions are those of Kysely, whose savepoints do not expose their parent.
  it.each(['commit', 'rollback'])('MikroORM: the end of a transaction by a %s is detected', async (ending) => {
    const orm = await open('MikroORM');
    const failure = new Error('Roll back');
    let handle: unknown;
    const transaction = orm.transaction(async (em: any) => {
      handle = em.getTransactionContext();
      expect(hasEnded(em)).toBe(false);
      if (ending === 'rollback') throw failure;
    });

    expect(await transaction.catch((error: unknown) => error)).toBe(ending === 'rollback' ? failure : undefined);
    expect(hasEnded(handle)).toBe(true);
  });

  it.each(names)('%s: updateVersioned updates a row only if its version is the one that was read', async (name) => {
    const orm = await open(name);
    await at().query(
      'DROP TABLE IF EXISTS account',
      'CREATE TABLE account (id int PRIMARY KEY, name text, version int)',
    );
    await at().query("INSERT INTO account VALUES (7, 'old', 1)");
    const update = (version: number): Promise<void> =>
      orm.transaction((tx) =>
        database.updateVersioned(tx, { table: 'account', id: 7, version, set: { name: 'ä?$1' } }),
      );
    await update(1);
    await expect(update(1)).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
    expect(await at().query('SELECT * FROM account')).toEqual([{ id: 7, name: 'ä?$1', version: 2 }]);
  });
});
