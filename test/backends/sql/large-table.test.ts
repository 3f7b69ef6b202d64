import { DATABASES } from './databases';
import { useDatabase } from './support';

/** More rows than the backend reads in one batch. */
const ROWS = 60_000;

describe.each(DATABASES)('with a big table in $name', (database) => {
  const on = useDatabase(database);
  const key = database.name === 'PostgreSQL' ? 'key' : '`key`';
  const now = Date.now() * 1_000;

  /** Inserts `count` rows of free locks into the lock table. */
  const add = async (name: string, count: number, usedAt = now): Promise<void> => {
    const rows = Array.from({ length: count }, (_, i) => `('${name}${i}', ${usedAt})`);
    for (let i = 0; i < rows.length; i += 20_000)
      await on().query(`INSERT INTO nestlock (${key}, used_at) VALUES ${rows.slice(i, i + 20_000).join(', ')}`);
  };

  it('list names each lock once, and those with the prefix only', async () => {
    // Uses long timeouts, because the database may be slow while it writes the inserted rows to disk.
    const [longTimeout, init] = [{ commandTimeout: '2m' }, { ttl: '5m', waitTimeout: '5m' }];
    const locks = await on().service(longTimeout, init);
    const others = await on().service(longTimeout, { ...init, prefix: 'other:' });
    await add('lease:nestlock:free', ROWS);
    const keys = Array.from({ length: 250 }, (_, i) => `${i % 2 === 0 ? 'a' : 'z'}${i}`);
    const held = await Promise.all([...keys.map((each) => locks.acquire(each)), others.acquire('k')]);
    const listed: string[] = [];
    for await (const lock of locks.list()) listed.push(lock.key);
    expect(listed.sort()).toEqual(keys.sort());
    await Promise.all(held.map((lock) => lock.release()));
    await on().query('DELETE FROM nestlock');
  });
});
