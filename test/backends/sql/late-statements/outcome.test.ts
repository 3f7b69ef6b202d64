import type { Connection } from 'mysql2';
import type { PoolConnection } from 'mysql2/promise';
import { type PoolClient, Query } from 'pg';
import type { Lock } from '../../../../lib/core/lock';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { prepareDeadlock, VICTIM } from '../deadlock';
import { insert, TRANSACTIONAL, useDatabase } from '../support';
import { ENDS, LONG_TTL, outcomeOf, runSection, sendLate, whileEnding } from './support';

const ERROR = expect.objectContaining({ message: expect.any(String) });

describe.each(DATABASES)('an unawaited statement in $name', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  let late: Promise<unknown>;

  async function stored(): Promise<string[]> {
    await on().untilNoTransactions();
    return on().written();
  }

  describe.each(TRANSACTIONAL)('%s', (strategy) => {
    const service = () => on().service({ strategy, maxConnections: 1 }, LONG_TTL);

    it.each(ENDS)('has the outcome of a critical section that %s, also beside a failing statement', async (end) => {
      const locks = await service();
      await runSection(locks, end, (lock) => {
        late = sendLate(database, lock, insert('a'), 'SELECT * FROM missing', insert('b'));
      });
      await runSection(locks, end === 'throws' ? 'returns' : 'throws', () => undefined);

      expect(await late).toEqual(['ok', ERROR, 'ok']);
      expect(await stored()).toEqual(end === 'throws' ? [] : ['a', 'b']);
    });

    it.each(ENDS)('reports through a callback or an event after the critical section %s', async (end) => {
      await runSection(await service(), end, (lock) => {
        const client: unknown = database.clientOf(lock);
        const driver = (isPostgres ? client : (client as PoolConnection).connection) as Connection;
        const emitterOf = (sql: string): NodeJS.EventEmitter =>
          isPostgres ? (client as PoolClient).query(new Query(sql)) : driver.query(sql);

        late = whileEnding().then(() =>
          Promise.all([
            new Promise((resolve) => driver.query(insert('callback'), resolve)),
            new Promise((resolve) => emitterOf(insert('event')).on('end', () => resolve('end'))),
          ]),
        );
      });

      expect(await late).toEqual([null, 'end']);
      expect(await stored()).toEqual(end === 'throws' ? [] : ['callback', 'event']);
    });

    it.each(ENDS)('rejects if the connection is cut after the critical section %s', async (end) => {
      const proxy = await on().proxy();
      const locks = await on().service({ url: proxy.url, strategy }, LONG_TTL);
      const running = locks.run('k', (lock) => {
        late = sendLate(database, lock, insert('a'), insert('b'));
        proxy.cut(() => true);
        if (end === 'throws') throw new RangeError('invalid');
      });

      await expect(running).rejects.toThrow(end === 'throws' ? 'invalid' : 'lost during COMMIT');
      expect(await settled(late)).toEqual([ERROR, ERROR]);
      expect(await stored()).toEqual([]);
    });

    if (isPostgres) {
      it('is rolled back if the server refuses the COMMIT', async () => {
        await on().query('CREATE TABLE IF NOT EXISTS strict (number int UNIQUE DEFERRABLE INITIALLY DEFERRED)');
        const locks = await service();
        for (let i = 0; i < 20; i++) {
          const running = locks.run('k', async (lock) => {
            await database.through(lock, 'INSERT INTO strict VALUES (1), (1)');
            late = sendLate(database, lock, insert('late'));
          });
          await expect(running).rejects.toMatchObject({ code: '23505' });
          expect(await late).toEqual(['ok']);
        }
        expect(await stored()).toEqual([]);
      });
    }
  });

  it('is stored only once if the strategy "optimistic" repeats its critical section', async () => {
    const locks = await on().service({ strategy: 'optimistic' }, LONG_TTL);
    const writes: Promise<unknown>[] = [];
    await locks.run('k', async (lock) => {
      if (writes.length === 0) await on().query('UPDATE nestlock SET version = version + 1');
      writes.push(sendLate(database, lock, insert(`attempt ${writes.length + 1}`)));
    });

    expect(await Promise.all(writes)).toEqual([['ok'], ['ok']]);
    expect(await stored()).toEqual(['attempt 2']);
  });

  it('is stored only for the run of once() that succeeds', async () => {
    const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
    for (const run of ['failed', 'succeeded', 'skipped']) {
      const work = (lock: Lock): void => {
        late = sendLate(database, lock, insert(run));
        if (run === 'failed') throw new RangeError('invalid');
      };
      await outcomeOf(locks.once('once', work, { remember: '1h' }));
      expect(await late).toEqual(['ok']);
    }
    expect(await stored()).toEqual(['succeeded']);
  });

  it('rejects with an error that the driver throws for its arguments', async () => {
    const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
    await runSection(locks, 'throws', (lock) => {
      const client = database.clientOf(lock);
      late = outcomeOf(whileEnding().then(() => client.query(null as never)));
    });
    expect(await late).toMatchObject({ message: expect.stringContaining('null') });
  });

  it('leaves the connection to the next lock, even if its branch continues', async () => {
    const locks = await on().service({ strategy: 'transaction', maxConnections: 1 }, LONG_TTL);
    let first: unknown;
    let next: Promise<unknown> | undefined;
    await runSection(locks, 'throws', async (lock) => {
      const client = database.clientOf(lock);
      next = locks.run('other', (other) => on().connectionOf(other));
      first = await on().connectionOf(lock);
      late = outcomeOf(sendLate(database, lock, 'SELECT 1').then(() => client.query('SELECT 2')));
    });

    expect(await late).toMatchObject({ code: 'LOCK_CONFIG' });
    expect(await next).toBe(first);
  });

  it('keeps the conversion methods of its values', async () => {
    class Day extends Date {
      override toJSON(): string {
        return 'day';
      }
    }
    const user = { secret: 1 };
    Object.defineProperties(user, { toJSON: { value: () => 'user' }, toSqlString: { value: () => "'user'" } });
    const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
    await runSection(locks, 'returns', (lock) => {
      const client = database.clientOf(lock) as PoolConnection;
      late = whileEnding().then(() =>
        isPostgres
          ? client.query('INSERT INTO writes VALUES ($1)', [{ items: [new Day(0), user] }])
          : client.query('INSERT INTO writes VALUES (?)', [user]),
      );
    });
    await late;

    expect(await stored()).toEqual([isPostgres ? '{"items":["day","user"]}' : 'user']);
  });

  const methods = isPostgres ? ['query'] : ['query', 'execute', 'prepare'];
  it.each(methods)('rejects if a loop of %s() is running when the critical section throws', async (method) => {
    const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
    const senderOf = async (lock: Lock, sql: string): Promise<() => Promise<unknown>> => {
      const client = database.clientOf(lock) as PoolConnection;
      if (method !== 'prepare') return () => client[method as 'query'](sql);
      const statement = await client.prepare(sql);
      return () => statement.execute([]);
    };
    const repeat = async (send: () => Promise<unknown>): Promise<never> => {
      for (;;) await send();
    };

    // Either the server or nestlock closes the socket first, so repeat the test. This also exceeds the pool's size.
    for (let i = 0; i < 20; i++) {
      await runSection(locks, 'throws', async (lock) => {
        const send = await senderOf(lock, i % 2 === 0 ? insert('loop') : database.sleep(1));
        late = outcomeOf(repeat(send));
      });
      expect(await settled(late)).toEqual(ERROR);
    }
    expect(await stored()).toEqual([]);
  });

  if (!isPostgres) {
    it('keeps its values and its place in the order', async () => {
      await on().query("INSERT INTO counters VALUES ('digits', 0)");
      const locks = await on().service({ strategy: 'transaction' }, LONG_TTL);
      await runSection(locks, 'returns', (lock) => {
        const driver = (database.clientOf(lock) as PoolConnection).connection as unknown as Connection;
        const sql = 'UPDATE counters SET number = number * 10 + ?';
        late = whileEnding().then(() => {
          const values = [1];
          driver.query(sql, values, () => undefined);
          values[0] = 2;
          driver.query({ sql, values }, () => undefined);
          values[0] = 3;
          driver.query(sql, values);
        });
      });

      await locks.close();
      expect(await on().query('SELECT number FROM counters')).toEqual([{ number: 123 }]);
    });

    it('fails the call if its deadlock rolls back the transaction just before the COMMIT', async () => {
      const locks = await on().service({ strategy: 'optimistic' }, LONG_TTL);
      let rival!: { ended: Promise<void> };
      const running = locks.run('k', async (lock) => {
        await on().write(lock, 'awaited');
        rival = await prepareDeadlock(on(), (sql) => database.through(lock, sql));
        late = sendLate(database, lock, VICTIM, insert('late'));
      });

      await expect(running).rejects.toMatchObject({ code: 'LOCK_TRANSACTION' });
      await rival.ended;
      expect(await late).toMatchObject([{ errno: 1213 }, 'ok']);
      expect(await stored()).toEqual([]);
    });

    it.each(['before', 'during'])('can reset a setting that was changed %s the rollback', async (moment) => {
      const locks = await on().service({ strategy: 'transaction', maxConnections: 1 }, LONG_TTL);
      const off = 'SET foreign_key_checks = 0';
      const reset = 'SET foreign_key_checks = 1';
      await runSection(locks, 'throws', async (lock) => {
        const client = database.clientOf(lock);
        if (moment === 'before') await client.query(off);
        const changed = moment === 'before' ? whileEnding() : sendLate(database, lock, off);
        late = outcomeOf(changed.then(() => client.query(reset)));
      });
      await late;

      const rows = await locks.run('k', (lock) => database.through(lock, 'SELECT @@foreign_key_checks AS checks'));
      expect(rows).toEqual([{ checks: 1 }]);
    });
  }
});

/** Awaits the promise, but fails the test sooner than Jest would if the promise never settles. */
async function settled(outcome: Promise<unknown>): Promise<unknown> {
  let isSettled = false;
  void outcome.then(() => (isSettled = true));
  await until('the statement to settle', () => isSettled);
  return outcome;
}
