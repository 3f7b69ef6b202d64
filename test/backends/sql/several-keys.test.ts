import { TransactionGrant } from '../../../lib/backends/sql/transaction/transaction-grant';
import type { Lock } from '../../../lib/core/lock';
import { until } from '../../support/servers/until';
import { recordEvents } from '../../unit/support';
import { DATABASES } from './databases';
import { useDatabase } from './support';

describe.each(DATABASES)('several keys with the strategy transaction in $name', (database) => {
  const at = useDatabase(database);
  const keys = ['a', 'b', 'c'];

  it('are one transaction on one connection, which is enough for any number of callers', async () => {
    const locks = await at().service({ strategy: 'transaction', maxConnections: 1 });
    const work = (i: number): Promise<void> =>
      locks.run(keys.slice(i % 2), async (lock) => {
        // Polls the count, because the background purge of unused lock rows may briefly open a second transaction.
        await until('a single transaction', async () => (await at().ids(...database.transactions)).length === 1);
        await at().write(lock, `${i}`);
      });
    await Promise.all(Array.from({ length: 10 }, (_, i) => work(i)));
    expect(await at().written()).toHaveLength(10);
  });

  it('need only a pool of one, whether their rows are new, known, unknown to the process or purged', async () => {
    const options = database.name === 'PostgreSQL' ? { max: 1 } : { connectionLimit: 1 };
    const start = () => at().service({ strategy: 'transaction', options });
    const many = Array.from({ length: 20 }, (_, i) => `pool:${i}`);
    const locks = await start();
    const attempt = (service = locks) => service.tryRun(many, ({ keys }) => keys.length);
    const results = [await attempt(), await attempt(), await attempt(await start())];
    await at().query(`DELETE FROM nestlock WHERE ${database.name === 'PostgreSQL' ? 'key' : '`key`'} LIKE '%pool:1%'`);
    results.push(await attempt());
    expect(results).toEqual(Array(4).fill({ ran: true, result: 20 }));
  });

  it('resolve if a renewal becomes due during a slow commit', async () => {
    const proxy = await at().proxy();
    const warn = jest.fn();
    const locks = await at().service({ url: proxy.url, strategy: 'transaction', commandTimeout: '1m' }, { warn });
    const renew = jest.spyOn(TransactionGrant.prototype, 'renew');
    const transfer = async (lock: Lock): Promise<string> => {
      await at().write(lock, 'transfer');
      proxy.hold('replies', (each) => each.sent.includes("'transfer'"));
      renew.mockClear();
      return 'done';
    };
    const running = locks.run(keys, transfer, { ttl: '9s' });
    await until('the commit', async () => (await at().written()).length > 0);
    await until('a renewal', () => renew.mock.calls.length > 0);
    renew.mockRestore();
    await proxy.restore();
    await expect(running).resolves.toBe('done');
    expect([await at().written(), warn.mock.calls]).toEqual([['transfer'], []]);
  });

  it('lock their first key only once if their rows are new', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    await recordEvents(async (events) => {
      await locks.run(['new:1', 'new:2', 'new:3'], () => undefined);
      expect(events.filter(({ channel, key }) => channel === 'acquire' && key.endsWith('new:1'))).toHaveLength(1);
    });
  });

  it('lose no update in any combination, on few connections, while callers give up', async () => {
    const services = await Promise.all(
      [1, 2].map(() => at().service({ strategy: 'transaction', maxConnections: 2, commandTimeout: '30s' })),
    );
    await at().query(...keys.map((key) => `INSERT INTO counters VALUES ('${key}', 0)`));
    const done = { a: 0, b: 0, c: 0 } as Record<string, number>;
    const work = async (i: number): Promise<void> => {
      const mine = keys.filter((_, bit) => ((i % 7) + 1) & (1 << bit));
      const mayGiveUp = i % 5 === 0;
      const options = { waitTimeout: mayGiveUp ? 20 : 300_000 };
      const increment = async (lock: Lock): Promise<void> => {
        for (const key of mine) {
          const [row] = await database.through(lock, `SELECT number FROM counters WHERE name = '${key}'`);
          const next = Number(row!['number']) + 1;
          await database.through(lock, `UPDATE counters SET number = ${next} WHERE name = '${key}'`);
        }
      };
      try {
        await services[i % 2]!.run(mine, increment, options);
        for (const key of mine) done[key]!++;
      } catch (error) {
        if (!mayGiveUp) throw error;
        expect(error).toMatchObject({ code: 'LOCK_TIMEOUT' });
      }
    };
    for (let round = 0; round < 5; round++) await Promise.all(Array.from({ length: 40 }, (_, i) => work(i)));
    const rows = await at().query('SELECT name, number FROM counters');
    expect(Object.fromEntries(rows.map(({ name, number }) => [name, number]))).toEqual(done);
  });

  it('exclude others until the end, and have greater tokens each time', async () => {
    const [locks, others] = [
      await at().service({ strategy: 'transaction' }),
      await at().service({ strategy: 'transaction' }),
    ];
    let before = new Map<string, bigint>();
    for (let i = 0; i < 3; i++) {
      await locks.run(keys, async (lock) => {
        for (const key of keys) {
          expect(await others.tryAcquire(key)).toBeNull();
          expect(lock.fencingTokens.get(key)).toBeGreaterThan(before.get(key) ?? 0n);
        }
        before = new Map(lock.fencingTokens);
      });
    }
    const failing = locks.run(keys, async (lock) => {
      await at().write(lock, 'lost');
      throw new Error('mine');
    });
    await expect(failing).rejects.toThrow('mine');
    expect(await at().written()).toEqual([]);
    for (const key of keys) await others.run(key, () => undefined);
  });

  it('if a later key stays held, the earlier ones are free again', async () => {
    const [locks, others] = [
      await at().service({ strategy: 'transaction', maxConnections: 1 }),
      await at().service({ strategy: 'transaction' }),
    ];
    const holder = await others.acquire('b');
    for (const waitTimeout of [0, 300]) {
      await expect(locks.run(keys, () => undefined, { waitTimeout })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
      await locks.run('a', () => undefined);
    }
    await holder.release();
    await locks.run(keys, () => undefined);
  });

  it('are all acquired again if the connection is killed while it waits for a later key', async () => {
    const [locks, others] = [
      await at().service({ strategy: 'transaction' }),
      await at().service({ strategy: 'transaction' }),
    ];
    const holder = await others.acquire('b');
    const running = locks.run(keys, () => 'done');
    for (let i = 0; i < 2; i++) await at().kill(...(await at().waiting()));
    await at().waiting();
    await holder.release();
    expect(await running).toBe('done');
  });

  it('give way to a transaction of the application that holds a later one and wants an earlier one', async () => {
    const locks = await at().service({ strategy: 'transaction' });
    const connection = await at().pool(1).connect();
    await connection.query(database.begin);
    await locks.acquireWithin(connection, 'b');
    const running = locks.run(keys, () => 'done');
    await at().waiting();
    const both = locks.acquireWithin(connection, 'a').then(
      () => connection.query('COMMIT'),
      () => connection.query('ROLLBACK'),
    );
    await both;
    connection.release();
    expect(await running).toBe('done');
  });
});
