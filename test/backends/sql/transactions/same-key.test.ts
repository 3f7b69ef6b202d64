import { DATABASES } from '../databases';
import { gate, useDatabase } from '../support';
import { type Application, startApplication } from './application';

describe.each(DATABASES)('the option transactions in $name: callers of one key', (database) => {
  const at = useDatabase(database);

  const application = (size: number): Promise<Application> => startApplication(at(), database, size);

  it('wait in the process, and leave the pool to others', async () => {
    const { pool, locks } = await application(2);
    const { opened, open } = gate();
    const order: number[] = [];
    const callers = Array.from({ length: 10 }, (_, i) =>
      locks.run('hot', async () => {
        order.push(i);
        await opened;
      }),
    );
    const other = await pool.connect(); // would hang if a waiter held the second connection
    expect(await other.query('SELECT 1 AS one')).toMatchObject([{ one: 1 }]);
    other.release();
    await expect(locks.run('hot', () => 1, { waitTimeout: 50 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    expect(await locks.tryRun('hot', () => 1)).toEqual({ ran: false });
    await expect(locks.run('hot', () => 1, { signal: AbortSignal.timeout(20) })).rejects.toMatchObject({
      name: 'TimeoutError',
    });
    open();
    await Promise.all(callers);
    expect(order).toEqual([...order.keys()]);
  });

  it('do not deadlock with a caller that waits for their transaction', async () => {
    const { transactions, locks } = await application(3);
    await transactions.withTransaction(() =>
      locks.run('k', () => locks.run('k', () => undefined, { reentrant: true })),
    );
    const { opened, open } = gate();
    const holding = transactions.withTransaction(async () => {
      await locks.run('k', () => undefined);
      open();
      await at().waiting();
      await locks.run('k', () => undefined); // the other caller is first in the local queue, and waits for this transaction
    });
    await opened;
    await Promise.all([holding, locks.run('k', () => undefined)]);
  });

  it('are refused by a shutdown', async () => {
    const { locks } = await application(2);
    const [started, end] = [gate(), gate()];
    const holder = locks.run('k', async () => {
      started.open();
      await end.opened;
    });
    await started.opened;
    const refused = locks.run('k', () => undefined).catch((error: unknown) => error);
    await new Promise((resolve) => setTimeout(resolve, 50));
    const closing = locks.close();
    expect(await refused).toMatchObject({ code: 'LOCK_NOT_READY' });
    end.open();
    await Promise.all([holder, closing]);
  });
});
