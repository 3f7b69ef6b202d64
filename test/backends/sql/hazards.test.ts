import { randomUUID } from 'node:crypto';
import type { Database } from '../../../lib/backends/sql/database/database';
import { MysqlTransaction } from '../../../lib/backends/sql/mysql/transaction';
import type { Claim } from '../../../lib/core/backend';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { TRANSACTIONAL, TTL, useDatabase } from './support';

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);

  it.each(TRANSACTIONAL)('%s: a pool of one connection is enough, even for new keys', async (strategy) => {
    const locks = on().unopened({ strategy, options: database.sized(1) });
    for (const key of ['new', 'newer']) await locks.run(key, (lock) => on().write(lock, key));
    expect(await on().written()).toEqual(['new', 'newer']);
  });

  it.each(TRANSACTIONAL)('%s: a section that goes on after maxHold writes nothing', async (strategy) => {
    const pool = on().pool(2);
    const locks = await on().service({ strategy, pool: pool.pool, maxConnections: 1 });
    const running = locks.run(
      'k',
      async (lock) => {
        const client = database.clientOf(lock);
        await client.query("INSERT INTO writes VALUES ('early')"); // InnoDB lists a transaction only after it has used a table
        await on().untilNoTransactions();
        await client.query("INSERT INTO writes VALUES ('late')").catch(() => undefined);
      },
      { maxHold: 200, ttl: 3_000 },
    );
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'maxHold' });
    await locks.run('k', (lock) => on().write(lock, 'next'));
    expect(await on().written()).toEqual(['next']);
  });

  it('lease: a claim that is aborted while the backend closes leaves no lock', async () => {
    const locks = await on().service();
    await locks.run('k', () => undefined); // creates the row
    const backend = database.backend({ url: on().server.url, commandTimeout: '10s' });
    await backend.open?.();
    const leaving = new AbortController();
    const claim: Claim = {
      key: 'nestlock:k',
      holder: randomUUID(),
      mode: 'exclusive',
      permits: 1,
      ttl: 30_000,
      fences: 1,
      wait: true,
      signal: leaving.signal,
      contended: () => undefined,
    };
    const result = backend.acquire(claim).catch((error: unknown) => error);
    leaving.abort('shut down');
    await backend.close?.();
    expect(await result).toBe('shut down');
    expect(await locks.tryAcquire('k')).not.toBeNull();
  });

  it('transaction: several keys whose connection is lost: nothing is committed', async () => {
    const locks = await on().service({ strategy: 'transaction' });
    const other = await on().service({ strategy: 'transaction' });
    const running = locks.run(['a', 'b'], async (lock) => {
      await on().write(lock, 'word');
      await on().kill(await on().connectionOf(lock));
      await until('the news', () => lock.signal.aborted);
    });
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(await on().written()).toEqual([]);
    await other.run(['a', 'b'], () => undefined);
  });

  it('transaction: a section that outlives the shutdown is rolled back, and its connection goes back to the pool', async () => {
    const pool = on().pool(2);
    const locks = await on().service({ strategy: 'transaction', pool: pool.pool }, { shutdownTimeout: 100 });
    let finish!: () => void;
    const running = locks.run('k', async (lock) => {
      await on().write(lock, 'word');
      await new Promise<void>((resolve) => (finish = resolve));
    });
    await until('the work', () => finish !== undefined);
    await locks.close();
    finish();
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
    await until('the pool to have them all', () => pool.total === pool.idle);
    expect(await on().written()).toEqual([]);
  });
});

describe('PostgreSQL', () => {
  const database = DATABASES[0]!;
  const on = useDatabase(database);

  it.each(TRANSACTIONAL)(
    '%s: a statement that is sent right after the rollback at maxHold writes nothing',
    async (strategy) => {
      const locks = await on().service({ strategy });
      let isOver = false;
      const running = locks.run(
        'k',
        async (lock) => {
          const client = database.clientOf(lock);
          const query = client.query.bind(client);
          client.query = (sql) => {
            const answer = query(sql);
            if (sql.startsWith('ROLLBACK')) query("INSERT INTO writes VALUES ('late')").catch(() => undefined);
            return answer;
          };
          await until('the loss', () => lock.signal.aborted);
          await sleep(2_500);
          await query('SELECT 1'); // restarts the server's idle-transaction timeout
          await on().untilNoTransactions();
          isOver = true;
        },
        { maxHold: 200, ttl: 6_000 },
      );
      await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'maxHold' });
      expect(isOver).toBe(true);
      expect(await on().written()).toEqual([]);
    },
  );
});

describe('MariaDB', () => {
  const database = DATABASES[1]!;
  const on = useDatabase(database);

  it('transaction: after a failover, no connection of the new server is killed in place of one of the old', async () => {
    const transaction = new MysqlTransaction({ table: 'nestlock' });
    const asked = { query: async (sql: string) => [{ rows: await on().query(sql) }] } as unknown as Database;
    const { query, release } = await on().pool(1).connect();
    const [ids] = await query('SELECT @@server_id AS server, CONNECTION_ID() AS thread');
    const { server, thread } = ids as { server: number; thread: number };
    const onOldServer = { session: `${server + 1}:${thread}`, stamp: '1' };
    await expect(transaction.kill(asked, onOldServer)).rejects.toThrow('does not exist');
    expect(await transaction.inspect(asked, onOldServer, 'row')).toBe(false);
    await query('SELECT 1');
    await transaction.kill(asked, { session: `${server}:${thread}`, stamp: '1' });
    await expect(query('SELECT 1')).rejects.toThrow();
    release();
  });

  it('transaction: a lock is lost after a deadlock whose error the section ignores', async () => {
    await on().query("INSERT INTO counters VALUES ('a', 0), ('b', 0)");
    const locks = await on().service({ strategy: 'transaction' }, { ttl: 4 * TTL });
    const touch = (name: string): string => `UPDATE counters SET number = number + 1 WHERE name = '${name}'`;
    let ready = 0;
    const work = (key: string, own: string, other: string): Promise<boolean> =>
      locks.run(key, async (lock) => {
        await database.through(lock, touch(own));
        ready++;
        await until('both', () => ready === 2);
        let isVictim = false;
        await database.through(lock, touch(other)).catch(() => (isVictim = true));
        if (!isVictim) return true;
        await database.through(lock, 'SELECT * FROM counters'); // begins another transaction
        await until('the news', () => !lock.held, 10_000);
        return false;
      });
    const outcomes = await Promise.allSettled([work('one', 'a', 'b'), work('two', 'b', 'a')]);
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    expect(outcomes.find(({ status }) => status === 'rejected')).toMatchObject({ reason: { code: 'LOCK_LOST' } });
  });

  it('transaction: after an ignored deadlock, a section does not take the lock of the next holder for its own', async () => {
    await on().query("INSERT INTO counters VALUES ('a', 0), ('b', 0)");
    const locks = await on().service({ strategy: 'transaction' }, { ttl: 4 * TTL });
    const other = await on().service({ strategy: 'transaction' });
    const touch = (name: string): string => `UPDATE counters SET number = number + 1 WHERE name = '${name}'`;
    let ready = 0;
    const work = (key: string, own: string, theirs: string): Promise<boolean> =>
      locks.run(key, async (lock) => {
        await database.through(lock, touch(own));
        ready++;
        await until('both', () => ready === 2);
        let isVictim = false;
        await database.through(lock, touch(theirs)).catch(() => (isVictim = true));
        if (!isVictim) return true;
        const sleeping = database.through(lock, database.sleep(12)).catch(() => undefined);
        const next = await other.acquire(key);
        await until('the news', () => !lock.held, 8_000);
        await next.release();
        await sleeping;
        return false;
      });
    const outcomes = await Promise.allSettled([work('one', 'a', 'b'), work('two', 'b', 'a')]);
    expect(outcomes.find(({ status }) => status === 'rejected')).toMatchObject({ reason: { code: 'LOCK_LOST' } });
  });
});
