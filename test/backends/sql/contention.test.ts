import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { EXCLUSIVE, STRATEGIES, useDatabase } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  describe.each(EXCLUSIVE)('%s: 100 callers of 20 keys on pools of 5', (strategy) => {
    it.each([1, 2])('hold their locks one at a time, and use no more connections (services: %i)', async (processes) => {
      const pools = Array.from({ length: processes }, () => on().pool(5));
      const services = await Promise.all(
        pools.map(({ pool }) => on().service({ strategy, pool }, { waitTimeout: '60s' })),
      );
      const inside = new Set<string>();
      let most = 0;
      const work = async (i: number): Promise<bigint> =>
        services[i % processes]!.run(`k${i % 20}`, async (lock) => {
          const key = `k${i % 20}`;
          expect(inside.has(key)).toBe(false);
          inside.add(key);
          most = Math.max(most, ...pools.map((pool) => pool.total - pool.idle));
          await new Promise((resolve) => setTimeout(resolve, 5));
          inside.delete(key);
          return lock.fencingToken;
        });
      const tokens = await Promise.all(Array.from({ length: 100 }, (_, i) => work(i)));
      expect(new Set(tokens.map((token, i) => `${i % 20} ${token}`)).size).toBe(100);
      // The `transaction` strategy uses at most half of the 5 pooled connections, rounded up. Lease statements may use all 5.
      expect(most).toBeLessThanOrEqual(strategy === 'transaction' ? 3 : 5);
    });
  });

  it('lease: every caller gets a connection, even if others ask without a pause', async () => {
    const commandTimeout = 3_000;
    const locks = await on().service({ strategy: 'lease', pool: on().pool(2).pool, commandTimeout });
    const end = performance.now() + 2 * commandTimeout;
    const turns = Array.from({ length: 8 }, async (_, i) => {
      let count = 0;
      for (; performance.now() < end; count++) await locks.run(`k${i}`, () => undefined);
      return count;
    });
    for (const count of await Promise.all(turns)) expect(count).toBeGreaterThan(1);
  });

  it('transaction: callers that wait for locks leave connections for other work', async () => {
    const pool = on().pool(5);
    const [holder, locks] = [
      await on().service({ strategy: 'transaction' }),
      await on().service({ strategy: 'transaction', pool: pool.pool, maxConnections: 3 }),
    ];
    const held = await Promise.all(['a', 'b', 'c', 'd', 'e'].map((key) => holder.acquire(key)));
    const waiting = ['a', 'b', 'c', 'd', 'e', 'a', 'b'].map((key) => locks.run(key, () => key));
    await on().waiting(3);
    const connection = await pool.connect();
    expect(await connection.query('SELECT 1 AS one')).toMatchObject([{ one: 1 }]);
    connection.release();
    await Promise.all(held.map((lock) => lock.release()));
    expect(await Promise.all(waiting)).toEqual(['a', 'b', 'c', 'd', 'e', 'a', 'b']);
  });

  it('transaction: a caller that gets no connection in time gets LockUnavailableError', async () => {
    const locks = await on().service({ strategy: 'transaction', maxConnections: 1, commandTimeout: 3_000 });
    const lock = await locks.acquire('a');
    await expect(locks.acquire('b')).rejects.toThrow(/All 1 connections for locks have been in use for 3000 ms/);
    await expect(locks.tryAcquire('b')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await lock.release();
    expect(await locks.run('b', () => 'done')).toBe('done');
  });

  it('transaction: of several callers that wait for a connection, only the first is refused after commandTimeout', async () => {
    const locks = await on().service({ strategy: 'transaction', maxConnections: 1, commandTimeout: 3_000 });
    const lock = await locks.acquire('a');
    const [first, second] = [locks.run('b', () => 'first'), locks.run('c', () => 'second')];
    second.catch(() => undefined);
    await expect(first).rejects.toThrow(/All 1 connections for locks have been in use/);
    await lock.release();
    expect(await second).toBe('second');
  });

  it('transaction: no caller is refused because the event loop was blocked', async () => {
    const commandTimeout = 3_000;
    const locks = await on().service({ strategy: 'transaction', maxConnections: 1, commandTimeout });
    const lock = await locks.acquire('a');
    const waiting = locks.run('b', () => 'done');
    await new Promise(setImmediate);
    const released = lock.release();
    for (const end = performance.now() + 1.5 * commandTimeout; performance.now() < end;);
    await released;
    expect(await waiting).toBe('done');
  });

  it('transaction: a claim that times out before it has a connection does not wait in the database', async () => {
    const strategy = 'transaction';
    const [holder, locks] = [await on().service({ strategy }), await on().service({ strategy, maxConnections: 1 })];
    const [held, other] = [await holder.acquire('k'), await locks.acquire('other')];
    const late = locks.acquire('k', { waitTimeout: 50 });
    setTimeout(() => void other.release(), 200); // until then, `late` has no connection and cannot learn that the key is held
    await expect(late).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(await on().ids(database.waiting)).toEqual([]);
    expect(await locks.run('another', () => 'done')).toBe('done'); // proves that the service's only connection is free again
    const next = locks.run('k', () => 'done');
    await on().waiting();
    await held.release();
    expect(await next).toBe('done');
  });

  it('transaction: all callers of a process that wait for a key share a connection', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    const release = await locks.acquire('k').then((lock) => () => lock.release());
    const waiting = Array.from({ length: 10 }, () => locks.run('k', () => 'done'));
    await new Promise((resolve) => setTimeout(resolve, 200));
    // Polls the count, because the background purge of unused lock rows may briefly open a second transaction.
    await until('a single transaction', async () => (await on().ids(...database.transactions)).length === 1);
    await release();
    expect(await Promise.all(waiting)).toEqual(Array<string>(10).fill('done'));
  });
});

describe.each(DATABASES)('$name', (database) => {
  describe.each(['repeatable read', 'serializable'])('with the default isolation %s', (level) => {
    const on = useDatabase(database);
    beforeAll(() => on().query(...database.isolation(level)));

    it.each(STRATEGIES)('%s: 10 callers that increment a number lose no update', async (strategy) => {
      const pool = on().pool(12);
      await until('the new isolation', async () => {
        const fresh = await pool.connect();
        const settings = await fresh.query(database.settings);
        fresh.release();
        return settings.some(({ value }) => String(value).toLowerCase().replace('-', ' ') === level);
      });
      await on().query("INSERT INTO counters VALUES ('c', 0)");
      const services = await Promise.all(
        [1, 2].map(() => on().service({ strategy, ...(strategy === 'optimistic' && { attempts: 1_000 }) })),
      );
      const increment = (i: number): Promise<void> =>
        services[i % 2]!.run('c', async (lock) => {
          // A lease has no transaction, so the critical section uses other connections.
          const say = (sql: string) => (strategy === 'lease' ? on().query(sql) : database.through(lock, sql));
          const [row] = await say('SELECT number FROM counters');
          await say(`UPDATE counters SET number = ${Number(row!['number']) + 1}`);
        });
      await Promise.all(Array.from({ length: 10 }, (_, i) => increment(i)));
      expect(await on().query('SELECT number FROM counters')).toMatchObject([{ number: 10 }]);
    });
  });
});
