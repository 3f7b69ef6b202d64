import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { TTL, useDatabase } from '../support';

const database = DATABASES.find(({ name }) => name === 'PostgreSQL')!;
const on = useDatabase(database);
const FAILING_STATEMENT = 'SELECT 1 / 0';

it('a failed statement releases the lock, and a renewal reports the loss', async () => {
  const locks = await on().service({ strategy: 'transaction' }, { ttl: 8 * TTL });
  const other = await on().service({ strategy: 'transaction' });

  const running = locks.run('k', async (lock) => {
    await on().write(lock, 'lost');
    await database.through(lock, FAILING_STATEMENT).catch(() => undefined);
    await other.run('k', (next) => on().write(next, 'kept'));
    await until('the loss of the lock', () => !lock.held);
  });

  await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'stolen' });
  expect(await on().written()).toEqual(['kept']);
});

it('a failed statement in a savepoint keeps the lock', async () => {
  const locks = await on().service({ strategy: 'transaction' });
  const other = await on().service({ strategy: 'transaction' });

  await locks.run('k', async (lock) => {
    await database.through(lock, 'SAVEPOINT before');
    await expect(database.through(lock, FAILING_STATEMENT)).rejects.toThrow('division by zero');
    expect(await other.tryAcquire('k')).toBeNull();
    await database.through(lock, 'ROLLBACK TO SAVEPOINT before');
  });
});
