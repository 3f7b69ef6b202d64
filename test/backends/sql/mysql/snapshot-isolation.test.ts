import { statementsIn } from '../../../../lib/backends/sql/within/application-transaction';
import type { LockService } from '../../../../lib/core/lock-service';
import { installOrms } from '../../../support/orms/install';
import { type Orm, ORMS } from '../../../support/orms/orms';
import { IS_MYSQL } from '../../../support/servers/mariadb';
import { IS_CI_RUN } from '../../../support/tier';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';

const describeMariaDb = IS_MYSQL ? describe.skip : describe;

describeMariaDb('acquireWithin with innodb_snapshot_isolation', () => {
  const database = DATABASES[1]!;
  const on = useDatabase(database, { conf: ['innodb-snapshot-isolation=ON'] });
  const names = IS_CI_RUN ? ['TypeORM'] : Object.keys(ORMS[database.name]!);
  let locks: LockService;

  beforeAll(installOrms);
  beforeEach(async () => {
    locks = await on().service({ strategy: 'transaction' });
    await on().query("INSERT INTO counters VALUES ('paid', 0)");
  });

  async function open(name = 'TypeORM'): Promise<Orm> {
    const orm = await ORMS[database.name]![name]!(on().server.url);
    closeLater(() => orm.close());
    return orm;
  }

  /** Follows the manual's example "Exactly once". */
  async function pay(tx: unknown, paymentId: string): Promise<void> {
    await locks.acquireWithin(tx, 'account');
    const { done } = await locks.acquireWithin(tx, `debit:${paymentId}`, { once: '7d' });
    if (!done) await statementsIn(tx)('UPDATE counters SET number = number + 1');
  }

  it.each(names)('%s: concurrent payments with new keys succeed, each once', async (name) => {
    const orm = await open(name);
    await Promise.all([1, 2, 1, 3, 2].map((id) => orm.transaction((tx) => pay(tx, `${name}:${id}`))));
    expect(await on().query('SELECT number FROM counters')).toEqual([{ number: 3 }]);
  });

  it.each(['new', 'used'])('rejects a stale snapshot for a %s key', async (key) => {
    const orm = await open();
    await locks.run('used', () => undefined);
    const stale = orm.transaction(async (tx) => {
      await statementsIn(tx)('SELECT number FROM counters');
      await locks.run(key, (lock) => database.through(lock, 'UPDATE counters SET number = 1'));
      await locks.acquireWithin(tx, key);
    });
    await expect(stale).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
  });

  it('ends a wait after "waitTimeout", and keeps the setting', async () => {
    const orm = await open();
    const holder = await locks.acquire('held');
    await orm.transaction(async (tx) => {
      await expect(locks.acquireWithin(tx, 'held', { waitTimeout: 20 })).rejects.toMatchObject({
        code: 'LOCK_TIMEOUT',
      });
      expect(await statementsIn(tx)('SELECT 1 FROM DUAL WHERE @@innodb_snapshot_isolation')).toHaveLength(1);
    });
    await holder.release();
  });

  it('notices after one conflict that the setting was turned on', async () => {
    const orm = await open();
    const payWith = (setting: string, paymentId: string) =>
      orm.transaction(async (tx) => {
        await statementsIn(tx)(`SET innodb_snapshot_isolation = ${setting}`);
        await pay(tx, paymentId);
      });

    await payWith('OFF', 'first');
    await expect(payWith('ON', 'second')).rejects.toMatchObject({ code: 'LOCK_CONFLICT' });
    await payWith('ON', 'third');
    expect(await on().query('SELECT number FROM counters')).toEqual([{ number: 2 }]);
  });

  it('notices after one error that a failover has led to a server without the setting', async () => {
    const orm = await open();
    await orm.transaction((tx) => pay(tx, 'before'));
    const payOnOldServer = () =>
      orm.transaction(async (tx) => {
        const run = (sql: string) => statementsIn(tx)(sql.replace('innodb_snapshot_isolation', 'unknown_setting'));
        await locks.acquireWithin(run, 'account');
      });

    await expect(payOnOldServer()).rejects.toThrow('unknown_setting');
    await expect(payOnOldServer()).resolves.toBeUndefined();
  });
});
