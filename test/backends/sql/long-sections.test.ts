import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { TRANSACTIONAL, useDatabase } from './support';

/** The TTL of the locks, in ms. */
const TTL = 4_000;

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it.each(TRANSACTIONAL)(
    '%s: a lock is kept during a single statement that takes longer than the ttl',
    async (strategy) => {
      const locks = await on().service({ strategy }, { ttl: TTL });
      const seen: boolean[] = [];
      await locks.run('k', async (lock) => {
        const timer = setInterval(() => seen.push(lock.held), 100);
        await database.through(lock, database.sleep((TTL * 1.5) / 1_000));
        clearInterval(timer);
        await on().write(lock, 'word');
      });
      expect(new Set(seen)).toEqual(new Set([true]));
      expect(await on().written()).toEqual(['word']);
    },
  );

  it('transaction: nobody else gets the lock during a statement that takes longer than the ttl', async () => {
    const [locks, other] = [
      await on().service({ strategy: 'transaction' }, { ttl: TTL }),
      await on().service({ strategy: 'transaction' }),
    ];
    let [isIn, isOver] = [false, false];
    const running = locks.run('k', async (lock) => {
      isIn = true;
      await database.through(lock, database.sleep((TTL * 1.5) / 1_000));
      isOver = true;
      return lock.fencingToken;
    });
    await until('the work', () => isIn);
    const next = other.run('k', (lock) => {
      expect(isOver).toBe(true);
      return lock.fencingToken;
    });
    expect(await next).toBeGreaterThan(await running);
  });

  it.each(TRANSACTIONAL)('%s: a lock is kept while a section is idle for longer than the ttl', async (strategy) => {
    const locks = await on().service({ strategy }, { ttl: TTL });
    await locks.run('k', async (lock) => {
      await on().write(lock, 'before');
      await new Promise((resolve) => setTimeout(resolve, TTL * 1.5));
      expect(lock.held).toBe(true);
      await on().write(lock, 'later');
    });
    expect(await on().written()).toEqual(['before', 'later']);
  });
});
